/**
 * TCP load balancer for the API servers on a lab's nodes, like the one in a k3s agent. It uses one server until that stops accepting
 * connections, and then closes the connections to it, which a host without power would leave open.
 *
 * usage: api-balancer.ts LISTEN-ADDRESS PORT SERVER-ADDRESS...
 */
import { connect, createServer, type Socket } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";

const CHECK_EVERY_MS = 500;
const CONNECT_TIMEOUT_MS = 1_000;

const [listenAddress, portText, ...servers] = process.argv.slice(2);
const port = Number(portText);
const clients = new Set<Socket>();
let current: string | undefined;

function isListening(host: string): Promise<boolean> {
  const socket = connect({ host, port, timeout: CONNECT_TIMEOUT_MS });
  return new Promise<boolean>((resolve) => {
    socket.once("connect", () => resolve(true));
    socket.once("timeout", () => resolve(false)).on("error", () => resolve(false));
  }).finally(() => socket.destroy());
}

async function findServer(): Promise<string | undefined> {
  const results = await Promise.all(servers.map(isListening));
  // On a busy host, the first check may have timed out by chance.
  return (
    servers.find((server, index) => results[index] === true && server === current) ?? servers[results.indexOf(true)]
  );
}

createServer({ noDelay: true }, (client) => {
  if (current === undefined) {
    client.resetAndDestroy();
    return;
  }
  const server = connect({ host: current, port, noDelay: true });
  clients.add(client);
  client.on("error", () => undefined).pipe(server);
  server.on("error", () => client.destroy()).pipe(client);
  client.once("close", () => {
    clients.delete(client);
    server.destroy();
  });
}).listen(port, listenAddress);

for (;;) {
  const next = current !== undefined && (await isListening(current)) ? current : await findServer();
  if (next !== current) {
    current = next;
    clients.forEach((client) => client.destroy());
  }
  await sleep(CHECK_EVERY_MS);
}

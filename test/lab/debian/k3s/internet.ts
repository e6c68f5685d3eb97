/**
 * The lab's internet: one HTTPS server for every name, on the site's gateway. It serves https://NAME/PATH from DIRECTORY/NAME/PATH.
 *
 * The gateway also has a web proxy. Like one outside a site, it reaches only the internet. It notes what it refuses in
 * DIRECTORY/refused.
 *
 * usage: internet.ts DIRECTORY CERTIFICATE KEY
 */
import { once } from "node:events";
import { appendFileSync, createReadStream, existsSync, readFileSync } from "node:fs";
import { createServer as createProxy } from "node:http";
import { createServer } from "node:https";
import { connect } from "node:net";
import { join } from "node:path";
import { pipeline } from "node:stream";
import { gatewayAddress, proxyPort } from "../network.ts";

const [directory = "", certPath = "", keyPath = ""] = process.argv.slice(2);

const credentials = { cert: readFileSync(certPath), key: readFileSync(keyPath) };
const web = createServer(credentials, ({ headers, url = "" }, response) => {
  const path = join("/", headers.host ?? "", url === "/" ? "index" : decodeURIComponent(url));
  createReadStream(join(directory, path))
    .on("error", () => response.writeHead(404).end())
    .pipe(response);
}).listen(443, gatewayAddress);

const proxy = createProxy().listen(proxyPort, gatewayAddress);
proxy.on("connect", ({ url = "" }, client) => {
  if (existsSync(join(directory, url.replace(/:443$/, "")))) {
    client.write("HTTP/1.1 200 OK\r\n\r\n");
    pipeline(client, connect(443, gatewayAddress), client, () => undefined);
  } else {
    appendFileSync(join(directory, "refused"), `${url}\n`);
    client.on("error", () => undefined).end("HTTP/1.1 403 Forbidden\r\n\r\n");
  }
});

await Promise.all([once(web, "listening"), once(proxy, "listening")]);
process.stdout.write("listening\n");

import { createServer, type Socket } from "node:net";
import { join } from "node:path";
import { afterEach, describe, expect, jest, test } from "@jest/globals";
import { failureWith, textWith, varying } from "../../../test/fixtures/messages.ts";
import { until } from "../../../test/fixtures/replication/agent-host.ts";
import { createScriptedServer } from "../../../test/fixtures/monitoring/fake-services.ts";
import {
  createSecret,
  openProber,
  buildProbeAssignment,
  outline,
  serveAsGuest,
  startProbing,
} from "../../../test/fixtures/monitoring/probing.ts";
import { parseProbeAssignment, SAMPLES_MAX } from "../api/prober-protocol.ts";
import { decideAddressRefusal } from "./address-guard.ts";
import { parseSocketFailure } from "./probe-failure.ts";
import { SecretFiles } from "./secret-files.ts";
import { ProbeScheduler, REQUEST_COST } from "./probe-scheduler.ts";

const line = { tcp: { send: "ping" } };
const serveEcho = () => serveAsGuest(createServer((socket) => socket.pipe(socket)));
const awaitClosed = (socket: Socket | undefined) =>
  until("it is closed", () => socket?.destroyed === true || undefined);

/** The near end of an open connection: a port on which nobody listens, and which nobody else can take meanwhile. */
async function holdClosedPort(): Promise<number> {
  const { port, sockets } = await serveEcho();
  startProbing(port, line);
  return until("the prober has connected", () => sockets[0]?.remotePort);
}

describe("failures", () => {
  test("a closed port is Refused", async () => {
    const port = await holdClosedPort();
    const [sample] = await startProbing(port, { http: {} }).take(1);
    expect(sample?.failure).toEqual({
      code: "Refused",
      message: textWith(String(port), varying(/\d+/)),
    });
  });

  test.each(["EHOSTUNREACH", "ENETUNREACH"])("%s is Unreachable", (code) => {
    const { detail, message } = parseSocketFailure(Object.assign(new Error("words"), { code }), 80);
    expect([detail.code, message]).toEqual(["Unreachable", textWith(code)]);
  });

  test("a request without a response times out, and the next one has a new connection", async () => {
    const { port, sockets } = await serveAsGuest(createScriptedServer(() => undefined));
    const samples = await startProbing(port, line, { timing: { timeoutMs: 100 } }).take(2);
    expect(samples.map(({ failure, phases }) => [failure?.code, "connect" in phases])).toEqual([
      ["TimedOut", true],
      ["TimedOut", true],
    ]);
    await awaitClosed(sockets[0]);
  });

  test("a pending request appears in each response, is the only one in flight, and may still succeed", async () => {
    const requests: string[] = [];
    const { port, sockets } = await serveAsGuest(createScriptedServer((_socket, received) => requests.push(received)));
    const probing = startProbing(port, line, { timing: { hangingMs: 50 } });
    await until("the request has come", () => requests[0]);
    const hanging = await probing.find(({ ms }) => ms > 200);
    expect([hanging.isPending, hanging.failure?.code, requests, sockets.length]).toEqual([
      true,
      "TimedOut",
      ["ping\n"],
      1,
    ]);
    sockets[0]?.write("pong\n");
    const ended = await probing.find(({ isPending }) => isPending === undefined);
    expect([ended.failure, ended.ms >= hanging.ms]).toEqual([undefined, true]);
  });

  test("a target that hangs does not hold up another one of the same guest", async () => {
    const ports = [(await serveAsGuest(createScriptedServer(() => undefined))).port, (await serveEcho()).port];
    const targets = ports.map((port) => ({
      id: String(port),
      address: "127.0.0.1",
      probe: { name: "a", port, ...line },
    }));
    const [prober, assignment] = [openProber(), parseProbeAssignment({ targets, paths: [] })];
    const sample = await until("the second target answers", () => prober.round(assignment).targets[1]?.samples[0]);
    expect(sample.failure).toBeUndefined();
  });
});

describe("assignments", () => {
  test("an equal assignment keeps the connection, a changed probe gets a new one, and a dropped one is closed", async () => {
    const { port, sockets } = await serveEcho();
    const prober = openProber();
    const awaitSample = (probe: object, desired: string) =>
      until(desired, () =>
        prober
          .round(buildProbeAssignment(port, probe))
          .targets[0]?.samples.map(outline)
          .find((each) => each === desired),
      );
    await awaitSample(line, "processing transfer, 1");
    expect(sockets).toHaveLength(1);
    await awaitSample({ tcp: { send: "other" } }, "connect processing transfer, 2");
    await awaitClosed(sockets[0]);
    expect(prober.round({ targets: [], paths: [] }).targets).toEqual([]);
    await awaitClosed(sockets[1]);
  });

  test("only the newest samples are kept, the oldest of them first", async () => {
    let count = 0;
    const { port } = await serveAsGuest(createScriptedServer((socket) => socket.write(`${(count += 1)}\n`)));
    const [prober, assignment] = [openProber({ timing: { everyMs: 1 } }), buildProbeAssignment(port, line)];
    prober.round(assignment);
    await until("many requests were made", () => count > SAMPLES_MAX + 2 || undefined);
    const { targets, own } = prober.round(assignment);
    const samples = targets[0]?.samples ?? [];
    expect(samples.map(outline)).toEqual(Array(SAMPLES_MAX).fill("processing transfer, 1"));
    expect(samples).toEqual(samples.toSorted((one, other) => other.ageMs - one.ageMs));
    expect(own?.sinceMs).toBeGreaterThan(samples[0]?.ageMs ?? Infinity);
  });

  test("probing stops without assignments, and resumes with the next one", async () => {
    const { port, sockets } = await serveEcho();
    const [prober, assignment] = [openProber({ timing: { assignmentTtlMs: 200 } }), buildProbeAssignment(port, line)];
    await until("the prober has connected", () => prober.round(assignment).targets[0]?.samples[0]);
    await until("all is closed", () => sockets.every(({ destroyed }) => destroyed) || undefined);
    const sample = await until("there is a sample", () => prober.round(assignment).targets[0]?.samples[0]);
    expect(outline(sample)).toBe("connect processing transfer, 2");
  });

  test("a refused connection to a path is a round trip", async () => {
    const prober = openProber({ pathPort: await holdClosedPort() });
    const assignment = parseProbeAssignment({ targets: [], paths: ["127.0.0.1"] });
    expect(
      await until("there is a round trip", () => prober.round(assignment).paths[0]?.roundTripsMs[0]),
    ).toBeGreaterThan(0);
  });
});

describe("addresses", () => {
  test.each([
    ["loopback", ["127.0.0.1", "127.255.0.9", "::1", "0:0:0:0:0:0:0:1", "::ffff:127.0.0.1", "::ffff:7f00:1"]],
    ["unspecified", ["0.0.0.0", "0.1.2.3", "::", "::ffff:0.0.0.0"]],
    ["link-local", ["169.254.7.7", "::ffff:169.254.7.7", "fe80::1", "FEBF::1"]],
    ["multicast", ["224.0.0.1", "239.1.1.1", "255.255.255.255", "ff02::1"]],
    ["malformed", ["shop.example", "0x7f.1", "", "fd00::1%eth0"]],
  ])("%s ones are refused", (kind, addresses) => {
    expect(addresses.map((address) => decideAddressRefusal(address, false)?.split(" ")[0])).toEqual(
      addresses.map(() => kind),
    );
  });

  test("those of guests are not, and allowing loopback allows nothing else", () => {
    const addresses = [
      "10.0.2.2",
      "192.168.1.5",
      "198.51.100.1",
      "fd10:244::8",
      "2001:db8::1",
      "::ffff:10.0.0.1",
      "240.0.0.1",
    ];
    expect(addresses.filter((address) => decideAddressRefusal(address, false) !== undefined)).toEqual([]);
    expect(["::1", "::", "fe80::1"].map((address) => decideAddressRefusal(address, true) === undefined)).toEqual([
      true,
      false,
      false,
    ]);
  });

  test("a refused address is neither a target nor a path", async () => {
    const { port, sockets } = await serveEcho();
    const prober = openProber({ allowsLoopback: false, pathPort: port });
    const assignment = { ...buildProbeAssignment(port, line), paths: ["127.0.0.1"] };
    const sample = await until("there is a sample", () => prober.round(assignment).targets[0]?.samples[0]);
    expect([outline(sample), prober.round(assignment).paths, sockets]).toEqual(["Unreachable, 0", [], []]);
  });
});

describe("Secrets", () => {
  test.each(["../login", "..", "a/../../login"])("the name %s does not lead out of the directory", (name) => {
    const { credentialsDirectory } = createSecret({ password: "outside" });
    expect(() => new SecretFiles(join(credentialsDirectory, "login/below"), 0).read(name, 0)).toThrow(
      failureWith("NoCredentials"),
    );
    expect(() => new SecretFiles(join(credentialsDirectory, "below"), 0).read(name, 0)).toThrow(
      failureWith("NoCredentials"),
    );
  });

  test.each(["x".repeat(1_025), "a\0b"])(
    "a password that is too long or has a zero byte is not used (%#)",
    (password) => {
      expect(() => new SecretFiles(createSecret({ password }).credentialsDirectory, 0).read("login", 0)).toThrow(
        failureWith("NoCredentials"),
      );
    },
  );
});

describe("the scheduler", () => {
  afterEach(() => {
    jest.useRealTimers();
  });

  /** The moments at which each target is fired within ten seconds. */
  function simulate(addresses: readonly string[], work: number): number[][] {
    jest.useFakeTimers();
    const scheduler = new ProbeScheduler(1_000);
    const fireTimes = addresses.map((address) => {
      const fired: number[] = [];
      scheduler.add({ work, fire: () => fired.push(performance.now()) }, address);
      return fired;
    });
    jest.advanceTimersByTime(10_000);
    return fireTimes;
  }
  const guests = Array.from({ length: 50 }, (_, at) => `10.0.0.${at}`);
  const listGaps = (fireTimes: number[][]): number[] =>
    fireTimes
      .flat()
      .sort((one, other) => one - other)
      .map((atMs, at, all) => atMs - (all[at - 1] ?? -Infinity));

  test("50 persistent connections are each probed once a second, in two wake-ups", () => {
    const fireTimes = simulate(guests, REQUEST_COST.reusedConnection);
    expect(fireTimes.filter(({ length }) => length < 9 || length > 11)).toEqual([]);
    expect(new Set(fireTimes.map((fired) => fired[3])).size).toBe(2);
  });

  test("50 TLS handshakes a second are started one by one", () => {
    const fireTimes = simulate(guests, REQUEST_COST.handshake);
    expect(fireTimes.filter(({ length }) => length < 9)).toEqual([]);
    expect(Math.min(...listGaps(fireTimes))).toBeGreaterThanOrEqual(5);
  });

  test("the eight probes of one guest are far apart", () => {
    expect(
      Math.min(...listGaps(simulate(Array<string>(8).fill("10.0.0.1"), REQUEST_COST.reusedConnection))),
    ).toBeGreaterThan(70);
  });
});

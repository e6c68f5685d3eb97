/** A vault on a host of its own, with a network in which it can run the VM of recovered-guest.ts. */
import { closeSync, mkdirSync, mkdtempSync, openSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type Json, readText } from "../../src/lib/json-merge.ts";
import { killMarked } from "../../src/platform/linux/linux-process.ts";
import { silentLog } from "../../src/platform/telemetry/log.ts";
import { VAULT_PORT } from "../../src/recovery/core/wire/vault-wire.ts";
import { issueShared } from "../fixtures/replication/agent-host.ts";
import { accelerator } from "../lab/accelerator.ts";
import { guestPorts } from "../lab/guests.ts";
import { provideImage } from "../lab/images.ts";
import { LabClient } from "../lab/kubernetes/lab-client.ts";
import type { Platform } from "./platform.ts";
import { guestOptions, kernelBoot, waitTimeoutMs } from "./recovered-guest.ts";
import { log } from "./witness.ts";

const program = join(import.meta.dirname, "../../src/main/vault.ts");
const MARKER = "TWINRUN_PLAYED_VAULT";
const TAP = "tap-far";

export class RecoverySite {
  /** The vault's host, from which a client reaches a VM that runs there. */
  readonly host: LabClient;
  readonly endpoint: string;
  readonly directory = mkdtempSync(join(tmpdir(), "twinrun-test-"));
  readonly #address: string;

  constructor({ lab }: Platform) {
    const { namespace, address } = lab.network.addExternalHost("third-1");
    this.host = new LabClient(namespace);
    this.endpoint = `${address}:${VAULT_PORT}`;
    this.#address = address;
  }

  /** `source` is the name in the certificate of the site that sends points, and `settings` has more of that site's configuration. */
  async start(source: string, settings: Json = {}): Promise<void> {
    const { directory, host } = this;
    await host.execute("c", ["ip", "tuntap", "add", TAP, "mode", "tap"]);
    await host.execute("c", ["ip", "address", "add", "10.77.0.200/24", "dev", TAP]);
    await host.execute("c", ["ip", "link", "set", TAP, "up"]);
    const { kernel, initrd } = await provideImage("busybox", log);
    const boot = { kernel, initrd, append: readText(kernelBoot, "kernelArgs") };
    const proof = { port: guestPorts.echo, address: guestOptions.address };
    const config = {
      listen: { host: this.#address, port: VAULT_PORT },
      directory: join(directory, "points"),
      runDirectory: join(directory, "run"),
      tls: await issueShared("far", "vault"),
      sites: { [source]: { ...settings, guests: { "shop/web": { ...boot, proof, networks: [{ tap: TAP }] } } } },
      operators: ["admin"],
      tests: { everyDays: 0 },
      verify: { everyDays: 0 },
      accelerator: accelerator.name,
    };
    mkdirSync(config.runDirectory);
    writeFileSync(join(directory, "vault.json"), JSON.stringify(config));
    const logFd = openSync(join(directory, "vault.log"), "a");
    host.spawn("c", this.#encodeCommand([]), { stdio: ["ignore", logFd, logFd], environment: { [MARKER]: directory } });
    closeSync(logFd);
  }

  /** Runs `twinrun vault` on its host. */
  async run(...args: readonly string[]): Promise<string> {
    const output = await this.host.execute("c", [
      "timeout",
      String(waitTimeoutMs / 1_000),
      ...this.#encodeCommand(args),
    ]);
    log(`twinrun vault ${args.join(" ")}: ${output.trim().slice(0, 500)}`);
    return output;
  }

  async stop(): Promise<void> {
    await killMarked([MARKER], this.directory, silentLog);
    rmSync(this.directory, { recursive: true });
  }

  #encodeCommand(args: readonly string[]): readonly string[] {
    return [process.execPath, program, ...args, "--config", join(this.directory, "vault.json")];
  }
}

/** A vault that copies points to a real S3 server, tested through its commands. */
import { afterAll, beforeAll, describe, expect, test } from "@jest/globals";
import { randomBytes } from "node:crypto";
import { open, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { failureWith, textWith } from "../../../../test/fixtures/messages.ts";
import { S3Server, s3ServerMissing } from "../../../../test/fixtures/recovery/s3-server.ts";
import { VaultBench } from "../../../../test/fixtures/recovery/vault-bench.ts";
import { helloOf } from "../../../../test/fixtures/recovery/vault-peer.ts";
import { present } from "../../../lib/assert.ts";
import { plainPalette } from "../../../lib/colors.ts";
import { encodeBlocks } from "../../core/wire/vault-wire.ts";
import type { ControlRequest, ControlResults } from "../cli/control-messages.ts";
import { runCopySubcommand } from "../cli/run-copy-subcommand.ts";
import { parseVaultCommand } from "../cli/vault-command.ts";
import { VaultControl } from "../vault-control.ts";
import { formatVaultStatus, formatVerifiedPoints } from "../cli/vault-views.ts";

const MIB = 2 ** 20;
const describeWithS3 = s3ServerMissing === undefined ? describe : describe.skip;

describeWithS3(`a vault with copies${s3ServerMissing === undefined ? "" : ` (${s3ServerMissing})`}`, () => {
  let bench: VaultBench;
  let server: S3Server;

  beforeAll(async () => {
    bench = await VaultBench.create([
      { service: "site", name: "hamburg" },
      { service: "monitor", name: "prometheus" },
    ]);
    server = await S3Server.start(join(bench.directory, "s3"));
    await server.createBucket("copies", true);
  }, 120_000);

  afterAll(async () => {
    await server.stop(); // It writes into the bench's directory.
    await bench.remove();
  }, 120_000);

  async function sendControl<Request extends ControlRequest>(
    request: Request,
  ): Promise<ControlResults[Request["tag"]]> {
    const control = new VaultControl(present(bench.vault, "the vault"));
    const call = { onProgress: () => undefined, signal: new AbortController().signal };
    return (await control.execute(request, call)).result as ControlResults[Request["tag"]];
  }

  /** Polls until the response matches, or the test times out. */
  async function pollUntil<Request extends ControlRequest>(
    request: Request,
    isWanted: (result: ControlResults[Request["tag"]]) => boolean,
  ): Promise<ControlResults[Request["tag"]]> {
    for (;;) {
      const result = await sendControl(request);
      if (isWanted(result)) {
        return result;
      }
      await new Promise((resolve) => setTimeout(resolve, 200));
    }
  }

  const describeCopies = (changes: object): object => {
    const { endpoint, accessKeyIdPath, secretAccessKeyPath } = server.configOf();
    return { endpoint, accessKeyIdPath, secretAccessKeyPath, bucket: "copies", lockedFor: "1h", ...changes };
  };

  test("reports the copies, the restore source of a damaged point, and copy errors", async () => {
    const sites = { hamburg: {} };
    await bench.start({ sites, copies: describeCopies({}) });
    const courier = await bench.connect("site", "hamburg");
    await courier.ask(helloOf("web", 4 * MIB), "welcome");
    const data = randomBytes(MIB);
    await courier.send(encodeBlocks(0, [{ offset: 65_536, bytes: MIB }], data));
    courier.endPoint("one");
    await courier.expect("pointKept");
    courier.close();
    const [listed] = await pollUntil({ tag: "points", guest: null }, ([guest]) => guest?.points[0]?.copiedAt !== null);
    expect(listed?.points).toMatchObject([{ number: 1, copiedAt: expect.any(String) }]);
    const { guests } = await sendControl({ tag: "status" });
    expect(guests).toMatchObject([{ copy: { newest: { number: 1 }, isLate: false, problem: null } }]);
    const metricsText = await bench.readMetrics({ service: "monitor", name: "prometheus" });
    expect(metricsText).toContain('twinrun_vault_guest_copy_late{site="hamburg",guest="shop/web"} 0');
    expect(metricsText).toMatch(/^twinrun_vault_copied_bytes_total\{site="hamburg"\} [1-9][0-9]{6}/m);

    await sendControl({ tag: "verify", guest: null }); // It records the hashes.
    await damage(join(bench.directory, "points/hamburg/web/store/layers/0001-0000000001.qcow2"), data);
    const [verified] = await sendControl({ tag: "verify", guest: null });
    expect(formatVerifiedPoints(present(verified, "a guest"))).toEqual(
      textWith("damaged", "1", "S3", "twinrun vault restore shop/web --point 1 --to DIRECTORY"),
    );

    await bench.stop();
    await bench.start({ sites, copies: describeCopies({ bucket: "nowhere" }) });
    const reported = await pollUntil({ tag: "status" }, ({ problems }) => problems.length > 1);
    expect(reported.problems[0]).toEqual(textWith("shop/web", "1"));
    expect(formatVaultStatus(reported, Date.now(), plainPalette).at(-1)).toEqual(textWith());
    await bench.stop();

    // The vault is gone. Only the store and a file with its address remain.
    const messages: string[] = [];
    const printed: string[] = [];
    const terminal = {
      palette: plainPalette,
      isInteractive: false,
      prompt: () => Promise.resolve(""),
      print: (text: string) => void printed.push(text),
      printStatus: (line: string) => void messages.push(line),
    };
    const config = { copies: server.configOf() };
    const run = async (line: string): Promise<void> => {
      const command = parseVaultCommand(line.split(" "), Date.now());
      await runCopySubcommand({
        command: command as Parameters<typeof runCopySubcommand>[0]["command"],
        config,
        terminal,
      });
    };
    await run("copies");
    expect(printed.join("")).toMatch(/^SITE +GUEST +POINT .*\nhamburg +shop\/web +1 .* 1\n$/);
    const target = join(bench.directory, "restored");
    await run(`restore shop/web --to ${target}`);
    expect(messages.at(-1)).toEqual(textWith("restored/root.raw", "root", "shop/web"));
    const image = await readFile(join(target, "root.raw"));
    expect(image.equals(Buffer.concat([Buffer.alloc(65_536), data, Buffer.alloc(3 * MIB - 65_536)]))).toBe(true);
    await expect(run(`restore shop/web --to ${target}`)).rejects.toThrow(failureWith("Local", "root.raw"));
    await expect(run("copies shop/db")).rejects.toThrow(failureWith("NotFound", "shop/db"));
  }, 300_000);

  test("after a key is added, only the copies of a new VM need it", async () => {
    const encryptionKeyPath = join(bench.directory, "key");
    await writeFile(encryptionKeyPath, randomBytes(48).toString("base64"));
    const config = { sites: { hamburg: {} }, directory: join(bench.directory, "mixed") };
    const data = randomBytes(MIB);
    const sendPoint = async (name: string): Promise<void> => {
      const courier = await bench.connect("site", "hamburg");
      await courier.ask(helloOf(name, MIB), "welcome");
      await courier.send(encodeBlocks(0, [{ offset: 0, bytes: MIB }], data));
      courier.endPoint("one");
      await courier.expect("pointKept");
      courier.close();
    };
    await bench.start(config);
    await sendPoint("old");
    await bench.stop();
    await bench.start({ ...config, encryptionKeyPath, copies: describeCopies({}) });
    await sendPoint("new");
    await pollUntil({ tag: "points", guest: null }, (all) => all.every(({ points }) => points[0]?.copiedAt !== null));

    const restore = async (name: string, key?: string): Promise<boolean> => {
      const target = join(bench.directory, name);
      const command = parseVaultCommand(["restore", `shop/${name}`, "--to", target], Date.now());
      const quiet = { print: () => undefined, printStatus: () => undefined, prompt: () => Promise.resolve("") };
      await runCopySubcommand({
        command: command as Parameters<typeof runCopySubcommand>[0]["command"],
        config: { copies: server.configOf(), encryptionKeyPath: key },
        terminal: { ...quiet, palette: plainPalette, isInteractive: false },
      });
      return data.equals(await readFile(join(target, "root.raw")));
    };
    await expect(restore("new")).rejects.toThrow(failureWith("Local", "encryptionKeyPath"));
    expect([await restore("old"), await restore("new", encryptionKeyPath)]).toEqual([true, true]);
  }, 300_000);
});

/** Overwrites part of `data` in the file. */
async function damage(path: string, data: Buffer): Promise<void> {
  const at = (await readFile(path)).indexOf(data.subarray(0, 4096));
  expect(at).toBeGreaterThan(0);
  const file = await open(path, "r+");
  await file.write(Buffer.from("damage"), 0, 6, at + 100);
  await file.close();
}

/**
 * QEMU accepts the machines that sources describe, and GuestRun supervises it. No guest runs: QEMU waits before the
 * first instruction.
 */
import { afterEach, beforeEach, describe, expect, test } from "@jest/globals";
import { execFileSync } from "node:child_process";
import { copyFileSync, mkdirSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { createServer, type Server } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { failureWith, varying } from "../../../../test/fixtures/messages.ts";
import type { RecoveredMachine } from "../../../replication/core/journal/recovery-spec.ts";
import { silentLog } from "../../../platform/telemetry/log.ts";
import { accelerator } from "../../../../test/lab/accelerator.ts";
import { GuestRun, type GuestRunOptions } from "./guest-run.ts";
import { listMachineArguments, MACHINE_FILES } from "./machine-arguments.ts";
import { terminateRecoveryQemu, isQemuListening, launchQemu } from "./qemu-process.ts";

const binary = "qemu-system-x86_64";
const firmware = { code: "/usr/share/OVMF/OVMF_CODE_4M.fd", variables: "/usr/share/OVMF/OVMF_VARS_4M.fd" };

let directory: string;
let lan: Server;
beforeEach(async () => {
  directory = mkdtempSync(join(tmpdir(), "twinrun-machine-"));
  lan = createServer((socket) => socket.on("error", () => undefined));
  await new Promise<void>((resolve) => lan.listen(join(directory, "lan.sock"), resolve));
});
afterEach(async () => {
  await terminateRecoveryQemu(directory);
  lan.close();
  rmSync(directory, { recursive: true, force: true });
});

const plain: RecoveredMachine = {
  processors: 2,
  memoryMiB: 128,
  firmware: "BIOS",
  chipset: "pc",
  disks: [{ id: "root,with=comma", bus: "virtio" }],
  nics: [{ mac: "52:54:00:77:00:0a", model: "virtio" }],
};
const seven = Array.from({ length: 7 }, (_, index) => ({ id: `disk ${index}`, bus: "sata" }) as const);

describe("QEMU accepts the machine of a test", () => {
  test.each<[string, Partial<RecoveredMachine>]>([
    ["with a BIOS", {}],
    ["without a network", { nics: [] }],
    ["with more SATA disks than a controller has ports", { chipset: "q35", disks: seven }],
    [
      "with SCSI disks, a UEFI and NICs of all kinds",
      {
        chipset: "q35",
        firmware: "UEFI",
        disks: [...seven.slice(0, 2).map(({ id }) => ({ id, bus: "scsi" }) as const), { id: "data", bus: "virtio" }],
        nics: (["virtio", "e1000", "e1000e", "rtl8139"] as const).map((model, index) => ({
          mac: `52:54:00:77:00:0${index}`,
          model,
        })),
      },
    ],
  ])("%s", async (_, changes) => {
    const machine = { ...plain, ...changes };
    const disks = machine.disks.map(({ id }, index) => ({ id, path: join(directory, `${index}, of the guest.qcow2`) }));
    for (const { path } of disks) {
      execFileSync("qemu-img", ["create", "-q", "-f", "qcow2", path, "1M"]);
    }
    const variables = join(directory, "variables.fd");
    if (machine.firmware === "UEFI") {
      copyFileSync(firmware.variables, variables);
    }
    const args = listMachineArguments({
      name: "shop/web, the guest",
      machine,
      disks,
      directory,
      accelerator: accelerator.name,
      firmware: { code: firmware.code, variables },
      consoleLog: join(directory, "console.log"),
      network: { tag: "isolated", socket: join(directory, "lan.sock") },
    });
    const qmp = await launchQemu({ binary, args: [...args, "-S"], directory, workDirectory: directory, isNiced: true });
    expect(await qmp.execute("query-status", {})).toMatchObject({ status: "prelaunch" });
    const blocks = await qmp.execute("query-block", {});
    expect(blocks.filter(({ inserted }) => inserted?.drv === "qcow2")).toHaveLength(disks.length);
    await terminateRecoveryQemu(directory, qmp);
    expect(await isQemuListening(directory)).toBe(false);
  });
});

describe("a guest that was started", () => {
  const optionsOf = (): GuestRunOptions => {
    const own = join(directory, "run");
    mkdirSync(own, { recursive: true });
    const monitor = `unix:${join(own, MACHINE_FILES.monitor)},server=on,wait=off`;
    // A machine without a CPU.
    const args = ["-machine", "none", "-nodefaults", "-display", "none", "-qmp", monitor];
    return {
      prepare: () => Promise.resolve({ binary, args, directory: own, workDirectory: own, isNiced: false }),
      directory: own,
      consoleLog: join(own, "console.log"),
      log: silentLog,
      onPoweredOff: () => undefined,
    };
  };
  const readPid = (): number => Number(readFileSync(join(directory, "run", "qemu.pid"), "utf8"));
  const untilRunning = async (run: GuestRun, isNew: () => boolean): Promise<void> => {
    while (!run.state.isRunning || !isNew()) {
      await new Promise((resolve) => setTimeout(resolve, 20));
    }
  };

  test("is restarted when its QEMU dies, adopted by the next process, and terminated when stopped", async () => {
    let mayRunCount = 0;
    const run = await GuestRun.start(optionsOf(), () => {
      mayRunCount += 1;
      return Promise.resolve();
    });
    const first = readPid();
    process.kill(first, "SIGKILL");
    await untilRunning(run, () => readPid() !== first);
    const second = readPid();
    await run.detach();
    const next = GuestRun.resume(optionsOf());
    await untilRunning(next, () => true);
    expect(readPid()).toBe(second);
    expect(await next.stop(true, 0)).toBe(true);
    expect(await isQemuListening(join(directory, "run"))).toBe(false);
    expect(mayRunCount).toBe(1);
  });

  test("does not run if the start cannot be recorded, or QEMU cannot be launched", async () => {
    const refuse = (): Promise<void> => Promise.reject(new Error("the disk is full"));
    await expect(GuestRun.start(optionsOf(), refuse)).rejects.toThrow(failureWith("Error", "the disk is full"));
    expect(await isQemuListening(join(directory, "run"))).toBe(false);
    const { prepare, ...others } = optionsOf();
    const wrong = async () => ({ ...(await prepare()), args: ["-nothing"] });
    await expect(GuestRun.start({ ...others, prepare: wrong }, refuse)).rejects.toThrow(
      failureWith("QemuNotStarted", "1", "-nothing", varying(/qemu-system.*/s)),
    );
  });
});

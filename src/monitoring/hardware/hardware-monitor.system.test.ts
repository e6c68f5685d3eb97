import { afterEach, beforeEach, describe, expect, test } from "@jest/globals";
import { execFileSync } from "node:child_process";
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { basename, dirname, join } from "node:path";
import { parse } from "yaml";
import { textWith } from "../../../test/fixtures/messages.ts";
import { type Json, mergeJson } from "../../lib/json-merge.ts";
import { silentLog } from "../../platform/telemetry/log.ts";
import { HardwareMonitor, type HardwareMonitorOptions } from "./hardware-monitor.ts";

type Files = Readonly<Record<string, string | number>>;

const [MINUTE_MS, HOUR_MS] = [60_000, 3_600_000];
let directory = "";
let nowMs = 0;

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "twinrun-hardware-"));
  nowMs = Date.parse("2026-01-31T08:00:00Z");
});
afterEach(() => {
  rmSync(directory, { recursive: true });
});

function put(below: string, files: Files): void {
  for (const [name, value] of Object.entries(files)) {
    const path = join(directory, "sys", below, name);
    mkdirSync(dirname(path), { recursive: true });
    writeFileSync(path, `${value}\n`);
  }
}

function link(path: string, target: string): void {
  mkdirSync(join(directory, "sys", target), { recursive: true });
  symlinkSync(join(directory, "sys", target), join(directory, "sys", path));
}

const open = (given: Partial<HardwareMonitorOptions> = {}): HardwareMonitor =>
  new HardwareMonitor({
    node: "node-a",
    statePath: join(directory, "state.json"),
    sysRoot: join(directory, "sys"),
    ignored: [],
    onChanged: () => {},
    smartctl: async () => "",
    log: silentLog,
    ...given,
  });

/** A disk needs three readings: one to query it, and two that agree. */
async function poll(watch: HardwareMonitor, afterMs = 0, count = 3): Promise<readonly string[]> {
  nowMs += afterMs;
  for (let index = 0; index < count; index += 1) {
    await watch.poll((nowMs += 30_000));
  }
  return watch.faults.map(({ part, code }) => `${part} ${code}`);
}

async function pollAfterClearDelay(watch: HardwareMonitor, afterMs = 0): Promise<readonly string[]> {
  await poll(watch, afterMs);
  return poll(watch, 5 * MINUTE_MS, 1);
}

describe("memory", () => {
  const dimm = "devices/system/edac/mc/mc0/dimm2";
  const part = "memory/mc0/dimm2@DIMM_B1";
  beforeEach(() => {
    put(dimm, { dimm_label: "DIMM B1", dimm_ce_count: 5_000, dimm_ue_count: 0 });
    put(dirname(dimm), { seconds_since_reset: 1_000 * 86_400 });
  });

  test("rare old errors are ignored; new ones are reported, predict a loss, and expire after a day", async () => {
    const watch = open();
    expect(await poll(watch)).toEqual([]);
    put(dimm, { dimm_ce_count: 5_009 });
    expect(await poll(watch)).toEqual([]);
    put(dimm, { dimm_ce_count: 5_010 });
    expect(await poll(watch)).toEqual([`${part} MemoryErrorsCorrected`]);
    put(dimm, { dimm_ce_count: 5_100 });
    expect(await poll(watch)).toEqual([`${part} MemoryFailing`]);
    expect(watch.formatMetrics()).toContain(`{part="${part}",code="MemoryFailing",predicts_loss="true"} 1`);
    expect(await pollAfterClearDelay(watch, 24 * HOUR_MS)).toEqual([]);
  });

  test("counts and faults outlive a reset of the counter and the agent", async () => {
    const first = open();
    await poll(first);
    put(dimm, { dimm_ce_count: 5_060 });
    await poll(first);
    put(dimm, { dimm_ce_count: 40 });
    const second = open();
    expect(await poll(second, 0, 0)).toEqual([`${part} MemoryErrorsCorrected`]);
    expect(await poll(second)).toEqual([`${part} MemoryFailing`]);
  });

  test("one error that was not corrected predicts a loss, unless the part is ignored", async () => {
    await poll(open());
    put(dimm, { dimm_ue_count: 2 });
    expect(await poll(open({ ignored: ["memory/mc0/dimm"] }))).toEqual([`${part} MemoryFailing`]);
    expect(await poll(open({ ignored: ["memory/mc0/dimm2"] }))).toEqual([]);
    expect(await poll(open({ ignored: ["memory"] }))).toEqual([]);
  });

  test("a state file that is damaged is a first start", async () => {
    writeFileSync(join(directory, "state.json"), '[{"id":1},null]');
    expect(await poll(open())).toEqual([]);
  });
});

describe("disks", () => {
  const ata = (passed: boolean, raw: Readonly<Record<number, number>> = {}): string => {
    const names = { 5: "Reallocated_Sector_Ct", 187: "Reported_Uncorrect", 198: "Host_Reads_GiB" };
    const table = Object.entries(names).map(([id, name]) => ({
      id: Number(id),
      name,
      raw: { value: raw[Number(id)] ?? 3 },
    }));
    return JSON.stringify({
      model_name: "HDD",
      serial_number: "Z1",
      smart_status: { passed },
      ata_smart_attributes: { table },
    });
  };
  const part = "disk/sda@Slot_04";
  const array = { array_state: "clean", level: "raid1", raid_disks: 2, degraded: 0, sync_action: "idle" };
  beforeEach(() => {
    put("block/sda/device", { vendor: "ATA     ", model: "HDD", wwid: "naa.1", "enclosure_device:Slot 04/slot": 4 });
  });

  test("a disk wears, then fails; in standby it keeps its state, and a replacement is healthy", async () => {
    let response = ata(true);
    const requested: string[] = [];
    const watch = open({ smartctl: async (args) => (requested.push(args.join(" ")) > 0 ? response : "") });
    expect(await poll(watch)).toEqual([]);
    expect(requested).toEqual(["--json --nocheck=standby --device=sat --info --health --attributes /dev/sda"]);
    response = ata(true, { 5: 4, 198: 900 });
    expect(await poll(watch, HOUR_MS)).toEqual([`${part} DiskWearing`]);
    response = ata(true, { 5: 4, 187: 4 });
    expect(await poll(watch, HOUR_MS)).toEqual([`${part} DiskFailing`]);
    expect(watch.faults[0]?.message).toEqual(textWith("Z1"));
    response = JSON.stringify({ smartctl: { exit_status: 2 } });
    expect(await pollAfterClearDelay(watch, HOUR_MS)).toEqual([`${part} DiskFailing`]);
    expect(watch.readStatus().sources["disks"]).toEqual({ measured: 0, notMeasured: 1 });
    response = ata(true);
    put("block/sda/device", { wwid: "naa.2" });
    expect(await pollAfterClearDelay(watch)).toEqual([]);
  });

  test("a response without counts neither makes old errors new nor forgets new ones", async () => {
    const bare = JSON.stringify({ smart_status: { passed: true } });
    let response = bare;
    const watch = open({ smartctl: async () => response });
    for (response of [bare, ata(true), bare, ata(true)]) {
      expect(await poll(watch, HOUR_MS)).toEqual([]);
    }
    for (response of [ata(true, { 187: 4 }), bare]) {
      expect(await pollAfterClearDelay(watch, HOUR_MS)).toEqual([`${part} DiskFailing`]);
    }
  });

  test.each([
    [0x0b, []],
    [0x5d, [`${part} DiskFailing`]],
  ])("a SCSI disk with the sense code %d", async (asc, expected) => {
    const response = JSON.stringify({ smart_status: { passed: false, scsi: { asc } } });
    expect(await poll(open({ smartctl: async () => response }))).toEqual(expected);
  });

  test("what else is packed into a raw value does not count", async () => {
    const raw = { value: 0, string: "0 (0 0)" };
    const table = [{ id: 187, name: "Reported_Uncorrect", raw }];
    const smartctl = async () => JSON.stringify({ smart_status: { passed: true }, ata_smart_attributes: { table } });
    const watch = open({ smartctl });
    await poll(watch);
    Object.assign(raw, { value: 65_536, string: "0 (0 1)" });
    expect(await poll(watch, HOUR_MS)).toEqual([]);
  });

  test("a failing disk that drops off the bus fails until another has its bay, whose name has no serial number", async () => {
    const watch = open({ smartctl: async (args) => ata(!args.includes("/dev/sda")) });
    await poll(watch);
    rmSync(join(directory, "sys/block/sda"), { recursive: true });
    expect(await pollAfterClearDelay(watch)).toEqual([`${part} DiskFailing`]);
    put("block/sdb/device", { vendor: "ATA", wwid: "naa.2", "enclosure_device:Slot 04,Z2/slot": 4 });
    expect(await pollAfterClearDelay(watch)).toEqual([]);
  });

  test("two failing disks of a mirror do not cover each other", async () => {
    put("block/sdb/device", { vendor: "ATA", wwid: "naa.2" });
    put("block/md0/md", { ...array, "dev-sda1/state": "in_sync", "dev-sdb1/state": "in_sync" });
    const watch = open({ smartctl: async () => ata(false) });
    expect(await poll(watch, 0, 4)).toEqual([`${part} DiskFailing`, "disk/sdb DiskFailing"]);
  });

  test("an array whose state cannot be read stays as it was", async () => {
    put("block/md0/md", { ...array, degraded: 1 });
    const watch = open();
    await poll(watch);
    rmSync(join(directory, "sys/block/md0/md/array_state"));
    expect(await pollAfterClearDelay(watch)).toEqual(["raid/md0 RaidDegraded"]);
  });

  test.each([
    [{ critical_warning: 0, percentage_used: 99 }, []],
    [{ critical_warning: 2 }, []],
    [{ critical_warning: 0, percentage_used: 100 }, ["disk/nvme0@PCI-7 DiskWearing"]],
    [{ critical_warning: 4 }, ["disk/nvme0@PCI-7 DiskFailing"]],
  ])("NVMe with %j", async (log, expected) => {
    put("class/nvme/nvme0", { model: "SSD", serial: "S1", transport: "pcie" });
    link("class/nvme/nvme0/device", "devices/pci0000:00/0000:00:01.0/0000:3b:00.0");
    put("bus/pci/slots/7", { address: "0000:3b:00" });
    const report = { smart_status: { passed: log.critical_warning === 0 }, nvme_smart_health_information_log: log };
    const smartctl = async (args: readonly string[]) => (args.includes("/dev/nvme0") ? JSON.stringify(report) : "");
    expect(await poll(open({ smartctl }))).toEqual(expected);
  });

  test("suspended, virtual and remote disks are not queried, nor is a second disk while one hangs", async () => {
    put("block/sda/device", { "power/runtime_status": "suspended" });
    put("block/sdb/device", { vendor: "QEMU", model: "QEMU HARDDISK" });
    put("block/sdc", { size: 1 });
    link("block/sdc/device", "devices/platform/host3/session1/target3:0:0/3:0:0:0");
    put("block", { "sdd/device/vendor": "SEAGATE", "sde/device/vendor": "SEAGATE" });
    const requested: (string | undefined)[] = [];
    await poll(open({ smartctl: (args) => new Promise(() => requested.push(args.at(-1))) }));
    expect(requested).toEqual(["/dev/sdd"]);
  });

  test("a failing disk predicts no loss while its array has redundancy", async () => {
    put("block/md0/md", { ...array, "dev-sda1/state": "in_sync", "dev-sdb1/state": "in_sync" });
    const watch = open({ smartctl: async () => ata(false) });
    expect(await poll(watch)).toEqual([`${part} RaidMemberFailing`]);
    put("block/md0/md", { degraded: 1, "dev-sdb1/state": "faulty,write_error" });
    expect(await poll(watch)).toEqual([`${part} DiskFailing`, "raid/md0 RaidExhausted"]);
  });

  test.each([
    [{ "dev-sda1/state": "faulty" }, "RaidExhausted", ["sda1", "disk/sda@Slot_04"]],
    [{ "dev-sda1/state": "faulty", sync_action: "recover" }, "RaidDegraded", []],
    [{ "dev-sda1/state": "faulty", level: "raid6", raid_disks: 6 }, "RaidDegraded", ["1", "6"]],
    [{}, "RaidDegraded", ["1", "2"]],
  ])("an array that lacks a member at the start, with %j", async (files, code, message) => {
    put("block/md0/md", { ...array, degraded: 1, ...files });
    const watch = open();
    expect(await poll(watch)).toEqual([`raid/md0 ${code}`]);
    expect(watch.faults[0]?.message).toEqual(textWith(message));
  });
});

describe("sensors, power and ports", () => {
  const chip = "class/hwmon/hwmon3";
  const cpu = "temperature/coretemp.0/temp1@Package_id_0";
  const putCpu = (): void => {
    put(chip, { name: "coretemp", temp1_label: "Package id 0", temp1_crit: 100_000, temp1_input: 60_000 });
    link(`${chip}/device`, "devices/platform/coretemp.0");
  };

  test("a brief temperature spike is ignored, and lasting overheating clears only well below the limit", async () => {
    putCpu();
    const watch = open();
    await poll(watch);
    put(chip, { temp1_input: 100_000 });
    expect(await poll(watch, 0, 1)).toEqual([]);
    put(chip, { temp1_input: 95_000 });
    expect(await poll(watch)).toEqual([`${cpu} TemperatureHigh`]);
    put(chip, { temp1_input: 100_000 });
    expect(await poll(watch)).toEqual([`${cpu} Overheating`]);
    put(chip, { temp1_input: 96_000 });
    expect(await pollAfterClearDelay(watch)).toEqual([`${cpu} Overheating`]);
    put(chip, { temp1_input: 89_000 });
    expect(await pollAfterClearDelay(watch)).toEqual([]);
  });

  test("a limit or an input that cannot be read changes nothing", async () => {
    putCpu();
    put(chip, { in1_label: "vin", in1_input: 230_000 });
    const watch = open();
    await poll(watch);
    put(chip, { temp1_input: 100_000 });
    await poll(watch);
    put(chip, { temp1_crit: "", in1_input: "" });
    expect(await pollAfterClearDelay(watch)).toEqual([`${cpu} Overheating`]);
  });

  test("an input that may be unconnected raises nothing; what stops does, and predicts no loss", async () => {
    put(chip, { name: "nct", fan1_input: 0, fan1_alarm: 1, fan2_input: 900, fan3_input: 900 });
    put(chip, { temp1_input: 115_000, temp1_crit: 100_000, temp2_input: 40_000, temp2_crit: 0 });
    put("class/hwmon/hwmon4", { name: "psu", in1_label: "vin", in1_input: 230_000 });
    put("class/power_supply", { "AC0/type": "Mains", "AC0/online": 1, "AC1/type": "Mains", "AC1/online": 1 });
    const watch = open();
    expect(await poll(watch)).toEqual([]);
    put(chip, { fan2_input: 0, fan3_input: 0, pwm3: 0 });
    put("class", { "power_supply/AC0/online": 0, "hwmon/hwmon4/in1_input": 0 });
    expect(await poll(watch)).toEqual([
      "fan/nct/fan2 FanFailed",
      "power/AC0 PowerSupplyLost",
      "power/psu/in1 PowerSupplyLost",
    ]);
    expect(watch.faults.some(({ predictsLoss }) => predictsLoss)).toBe(false);
    put("class/power_supply/ups", { type: "UPS", status: "Discharging" });
    expect((await poll(watch))[0]).toBe("power/ups OnBattery");
  });

  test("a port with errors, and one whose loss its bond hides", async () => {
    const port = { carrier: 1, carrier_changes: 300, "statistics/rx_crc_errors": 9_000 };
    const bonded = { "bonding_slave/state": "active", "master/carrier": 1 };
    put("class/net/eth0", port);
    put("class/net/eth1", { ...port, ...bonded });
    put("class/net/eth2", { ...port, ...bonded });
    put("class/net/eth3", port);
    const watch = open();
    expect(await poll(watch)).toEqual([]);
    put("class/net", { "eth0/statistics/rx_crc_errors": 10_000, "eth1/carrier": 0, "eth3/carrier": 0 });
    expect(await poll(watch)).toEqual(["port/eth0 PortErrors", "port/eth1 PortDown"]);
  });

  test("a read that hangs blocks no other source, and is not repeated", async () => {
    const path = join(directory, "sys", chip, "name");
    mkdirSync(dirname(path), { recursive: true });
    execFileSync("mkfifo", [path]);
    put("class/power_supply/ups", { type: "UPS", status: "Discharging" });
    const warnings: unknown[] = [];
    const log = { ...silentLog, warn: (fields: object) => warnings.push(fields) };
    try {
      expect(await poll(open({ timeoutMs: 1_000, log }))).toEqual(["power/ups OnBattery"]);
      expect(warnings).toEqual([{ source: "sensors" }, { part: "power/ups", code: "OnBattery" }]);
    } finally {
      await writeFile(path, "late");
    }
  });
});

describe("scenario", () => {
  type Step = {
    readonly step: string;
    /** Files by folder; null removes the folder. */
    readonly sys?: Readonly<Record<string, Files | null>>;
    readonly links?: Readonly<Record<string, string>>;
    /** Responses by device, merged into those of the step before. */
    readonly smartctl?: Json;
    readonly hours?: number;
    readonly readings?: number;
    readonly faults?: readonly string[];
    readonly unmeasuredDisks?: number;
  };
  const folder = join(import.meta.dirname, "../../../test/monitoring/hardware");

  test.each(readdirSync(folder))("%s", async (name) => {
    let responses: Json = {};
    const watch = open({ smartctl: async (args) => JSON.stringify(responses[basename(args.at(-1) ?? "")] ?? {}) });
    for (const step of parse(readFileSync(join(folder, name), "utf8")) as readonly Step[]) {
      const { sys = {}, links = {}, smartctl = {}, hours = 0, readings = 4, ...expected } = step;
      for (const [below, files] of Object.entries(sys)) {
        if (files === null) {
          rmSync(join(directory, "sys", below), { recursive: true });
        } else {
          put(below, files);
        }
      }
      Object.entries(links).forEach(([path, target]) => link(path, target));
      responses = mergeJson(responses, smartctl);
      await poll(watch, hours * HOUR_MS, readings);
      const { faults, sources } = watch.readStatus();
      expect({
        step: step.step,
        faults: faults.map(({ code }) => code),
        unmeasuredDisks: sources["disks"]?.notMeasured,
      }).toMatchObject(expected);
    }
  });
});

test("the /sys of this machine is read without an error", async () => {
  const watch = open({ sysRoot: "/sys" });
  await poll(watch, 0, 1);
  expect(watch.formatMetrics()).toContain('twinrun_hardware_parts{source="memory",measured="false"} 0');
});

/** Memory modules, network ports, sensors and power supplies, as /sys shows them (the kernel's Documentation/ABI and hwmon). */
import { basename, join } from "node:path";
import { formatPartName, type PartReading } from "./core/part-readings.ts";
import { findSlot, isSuspended, listSys, readEach, readSysNumber, readSysText, resolveSys } from "./sys-files.ts";

type Readings = Promise<readonly PartReading[]>;

/** Reads the EDAC error counts. Errors that the driver assigns to no module are reported for the memory controller. */
export async function readMemoryModules(root: string): Readings {
  const edac = join(root, "devices/system/edac/mc");
  return readEach(await listSys(edac, /^mc\d+$/), async (controller) => {
    const directory = join(edac, controller);
    const countedSeconds = await readSysNumber(directory, "seconds_since_reset");
    const modules = await readEach(await listSys(directory, /^(dimm|rank)\d+$/), async (name) => {
      const label = (await readSysText(directory, name, "dimm_label")) ?? "";
      const slot = label === "" ? await readSysText(directory, name, "dimm_location") : label;
      return readErrors(`${controller}/${name}`, slot, countedSeconds, (kind) =>
        join(directory, name, `dimm_${kind}_count`),
      );
    });
    const file = modules.length === 0 ? "count" : "noinfo_count";
    return [
      ...modules,
      ...(await readErrors(controller, undefined, countedSeconds, (kind) => join(directory, `${kind}_${file}`))),
    ];
  });
}

async function readErrors(
  id: string,
  slot: string | undefined,
  countedSeconds: number | undefined,
  pathOf: (kind: string) => string,
): Readings {
  const corrected = await readSysNumber(pathOf("ce"));
  const uncorrected = await readSysNumber(pathOf("ue"));
  const part = formatPartName("memory", id, slot);
  return corrected === undefined || uncorrected === undefined
    ? [{ kind: "unread", id, part }]
    : [{ kind: "memory", id, part, counts: { corrected, uncorrected }, countedSeconds }];
}

/** Bridges, bonds and the interfaces of pods have no cable, and a node may have hundreds of them. */
export async function readPorts(root: string): Readings {
  const net = join(root, "class/net");
  const virtual = new Set(await listSys(join(root, "devices/virtual/net")));
  const names = (await listSys(net)).filter((name) => !virtual.has(name));
  return readEach(names, async (name): Readings => {
    const directory = join(net, name);
    const damaged = await readSysNumber(directory, "statistics/rx_crc_errors");
    const carrierChanges = await readSysNumber(directory, "carrier_changes");
    if (damaged === undefined || carrierChanges === undefined) {
      return [];
    }
    // A bond also drops a member that is switched off, or that has a carrier but fails its ARP check.
    const isDropped = (await readSysText(directory, "bonding_slave/mii_status")) === "down";
    const carrier = isDropped ? 0 : await readSysNumber(directory, "carrier");
    const isBonded = (await resolveSys(directory, "bonding_slave")) !== undefined;
    return [
      {
        kind: "port",
        id: name,
        part: formatPartName("port", name, await findSlot(root, join(directory, "device"), true)),
        counts: { damaged, carrierChanges },
        hasCarrier: carrier === undefined ? undefined : carrier === 1,
        isInWorkingBond: isBonded && (await readSysNumber(directory, "master/carrier")) === 1,
      },
    ];
  });
}

/** General-purpose monitoring chips have more inputs than a board uses, and ACPI zones may be placeholders. */
const GENERIC_CHIPS = /^(nct|it8|w83|f7[15]|f8|sch5|smsc|dme|pc87|adt|adm10|lm\d|emc|max\d|acpitz)/;
const AMD_CPU_DRIVERS = /^(k10temp|zenpower)$/;
/** AMD's driver reports no limit. Its CPUs throttle at about 95 °C, where this limit raises a warning. */
const AMD_LIMIT_CELSIUS = 100;
/** With a critical limit this far above a sensor's `max`, the warning starts at `max`. */
const ABOVE_MAX_CELSIUS = 5;

type Channel = {
  readonly driver: string;
  readonly directory: string;
  /** Such as `temp1`. */
  readonly name: string;
  readonly id: string;
  readonly label: string | undefined;
  /** A suspended device is not queried. */
  readonly isAsleep: boolean;
};

export async function readSensors(root: string): Readings {
  const hwmon = join(root, "class/hwmon");
  return readEach(await listSys(hwmon), async (entry) => {
    const directory = join(hwmon, entry);
    const driver = (await readSysText(directory, "name")) ?? entry;
    if (driver === "drivetemp") {
      return []; // Querying a disk's temperature may prevent it from spinning down.
    }
    // The number of hwmonN changes from boot to boot; the name of the device does not.
    const device = basename((await resolveSys(directory, "device")) ?? driver);
    const chip = device.startsWith(driver) ? device : `${driver}-${device}`;
    const isAsleep = await isSuspended(join(directory, "device"));
    return readEach(await listSys(directory, /^(temp|fan|in)\d+_input$/), async (file) => {
      const name = file.slice(0, -"_input".length);
      const label = await readSysText(directory, `${name}_label`);
      return readChannel({ driver, directory, name, id: `${chip}/${name}`, label, isAsleep });
    });
  });
}

async function readChannel(channel: Channel): Readings {
  const { name, label = "" } = channel;
  if (name.startsWith("temp")) {
    // A CPU package has the temperature of its hottest core.
    return /^Core \d+$/.test(label) ? [] : readTemperature(channel);
  }
  if (name.startsWith("fan")) {
    return readFan(channel);
  }
  // The PMBus label for the input of a power supply.
  return label === "vin" ? readSupplyInput(channel) : [];
}

const readValue = async ({ directory, name, isAsleep }: Channel, item: string): Promise<number | undefined> =>
  isAsleep ? undefined : readSysNumber(directory, `${name}_${item}`);

/** Chips give 0, 127, 255 and more for a limit that was never set, and for an input that is open. */
const isPlausible = (celsius: number): boolean => celsius > 0 && celsius < 127;

/** Estimates the limit of a sensor that has no critical one; 0 if there is no basis. */
async function assumeLimit(channel: Channel): Promise<number> {
  const { driver, directory, label } = channel;
  if (AMD_CPU_DRIVERS.test(driver)) {
    // Where there is a Tdie, Tctl is up to 27 °C above the real temperature.
    const hasOffset = label === "Tctl" && (await listLabels(directory)).includes("Tdie");
    return hasOffset ? 0 : AMD_LIMIT_CELSIUS;
  }
  const maxCelsius = ((await readValue(channel, "max")) ?? 0) / 1_000;
  return isPlausible(maxCelsius) && !GENERIC_CHIPS.test(driver) ? maxCelsius + ABOVE_MAX_CELSIUS : 0;
}

const listLabels = async (directory: string): Promise<readonly (string | undefined)[]> =>
  readEach(await listSys(directory, /^temp\d+_label$/), async (file) => [await readSysText(directory, file)]);

async function readTemperature(channel: Channel): Readings {
  const { driver, id, label } = channel;
  const reportedCelsius = ((await readValue(channel, "crit")) ?? 0) / 1_000;
  const isLimitAssumed = !isPlausible(reportedCelsius);
  const criticalCelsius = isLimitAssumed ? await assumeLimit(channel) : reportedCelsius;
  const part = formatPartName("temperature", id, label);
  if (!isPlausible(criticalCelsius)) {
    return [{ kind: "unread", id, part }];
  }
  const input = ((await readValue(channel, "input")) ?? 0) / 1_000;
  const celsius = isPlausible(input) && (await readValue(channel, "fault")) !== 1 ? input : undefined;
  return [
    {
      kind: "temperature",
      id,
      part,
      celsius,
      criticalCelsius,
      isLimitAssumed,
      mayBeUnconnected: GENERIC_CHIPS.test(driver),
    },
  ];
}

async function readFan(channel: Channel): Readings {
  const { directory, name, id, label, isAsleep } = channel;
  const rpm = await readValue(channel, "input");
  const alarms = await readEach(["fault", "alarm", "min_alarm"], async (item) => [await readValue(channel, item)]);
  const isOff = !isAsleep && (await readSysNumber(directory, name.replace("fan", "pwm"))) === 0;
  const hasAlarm = alarms.includes(1);
  // An empty header of a generic chip raises an alarm too, but has neither a speed nor a configured minimum.
  const isFitted =
    !GENERIC_CHIPS.test(channel.driver) || (rpm ?? 0) > 0 || ((await readValue(channel, "min")) ?? 0) > 0;
  return [
    {
      kind: "fan",
      id,
      part: formatPartName("fan", id, label),
      rpm,
      hasAlarm,
      isOff,
      mayBeUnconnected: !(hasAlarm && isFitted),
    },
  ];
}

/** A supply that does not respond may have been pulled, but its bus may as well be busy with the BMC. */
async function readSupplyInput(channel: Channel): Readings {
  const { id } = channel;
  const part = formatPartName("power", id);
  const input = (await readValue(channel, "lcrit_alarm")) === 1 ? 0 : await readValue(channel, "input");
  return [input === undefined ? { kind: "unread", id, part } : { kind: "power", id, part, hasInput: input > 0 }];
}

export async function readPowerSupplies(root: string): Readings {
  const supplies = join(root, "class/power_supply");
  const readings = await readEach(await listSys(supplies), async (id): Readings => {
    const part = formatPartName("power", id);
    const type = await readSysText(supplies, id, "type");
    if (type === "UPS") {
      const status = await readSysText(supplies, id, "status");
      return [
        status === undefined
          ? { kind: "unread", id, part }
          : { kind: "ups", id, part, isDischarging: status === "Discharging" },
      ];
    }
    if (type !== "Mains") {
      return [];
    }
    const online = await readSysNumber(supplies, id, "online");
    return online === undefined ? [{ kind: "unread", id, part }] : [{ kind: "power", id, part, hasInput: online > 0 }];
  });
  // The server runs, so if no supply has input, the firmware lists supplies that it does not measure.
  const mayBeUnconnected = !readings.some((reading) => reading.kind === "power" && reading.hasInput);
  return readings.map((reading) => ({ ...reading, mayBeUnconnected }));
}

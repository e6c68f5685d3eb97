/** The power commands of the command table. */

const common = { usage: "NAME", arguments: { min: 1, max: 1, completes: "protectedVm" } } as const;

const oneOrAll = { usage: "NAME | --all", arguments: { ...common.arguments, min: 0 } } as const;

const waitUntil = (until: string) => ({ isDefault: true, until, timeoutMs: 600_000 });

const POWER_OFF = "power off without a shutdown";

const SHUTDOWN =
  "The guest OS is asked to shut down, and is powered off after the VM's terminationGracePeriodSeconds. That time is added " +
  "to the default timeout. --force powers it off at once, also during a shutdown.";

export const POWER_COMMANDS = {
  start: {
    ...oneOrAll,
    summary: "boot a stopped VM",
    flags: ["all", "all-namespaces", "wait", "timeout"],
    flagHelp: { all: "start the VMs that `stop --all` has stopped" },
    waits: waitUntil("the VM runs"),
    details: ["The VM boots on the node that ran it last or, after a clean stop, on the other one if necessary."],
    examples: [
      { line: "start web", summary: "boot the VM, however it was stopped" },
      { line: "start --all -A", summary: "end a shutdown, because the power is back" },
    ],
  },
  stop: {
    ...oneOrAll,
    summary: "shut a VM down and keep it off, or shut all down before a power loss",
    flags: ["all", "all-namespaces", "for", "force", "yes", "wait", "timeout"],
    flagHelp: {
      all: "stop all VMs until their nodes have rebooted",
      for: "with --all: when they start without a reboot (default: --timeout plus 5m)",
      force: POWER_OFF,
    },
    waits: waitUntil("the VM is stopped"),
    details: [
      "With a name, sets spec.runState to Stopped. The VM stays off when its nodes reboot.",
      SHUTDOWN,
      "--all is for a UPS. It stops the VMs in reverse start order, and they start by themselves when their nodes have " +
        "rebooted, or else after --for. It gives up the order in time for --timeout, which it never extends. It changes no " +
        "spec, and needs permission to list nodes.",
    ],
    examples: [
      { line: "stop web", summary: "ask for confirmation, and shut the guest OS down" },
      { line: "stop web --force --yes", summary: "power the VM off" },
      { line: "stop --all -A --yes --timeout 4m", summary: "in the shutdown script of a UPS" },
    ],
  },
  restart: {
    ...common,
    summary: "shut a VM down, and boot it in new pods",
    flags: ["force", "yes", "wait", "timeout"],
    flagHelp: { force: POWER_OFF },
    waits: waitUntil("the VM runs again"),
    details: [SHUTDOWN],
    examples: [{ line: "restart web", summary: "ask for confirmation, and restart the VM" }],
  },
  reset: {
    ...common,
    summary: "reboot a hung VM at once, as with a reset button",
    flags: ["yes", "wait", "timeout"],
    waits: waitUntil("the VM is reset"),
    details: ["The VM keeps its pods and stays protected. Data that the guest OS has not written to disk is lost."],
    examples: [{ line: "reset web", summary: "ask for confirmation, and reset the VM" }],
  },
  pause: {
    ...common,
    summary: "stop a VM's CPUs, and keep its memory",
    flags: ["wait", "timeout"],
    waits: waitUntil("the VM is paused"),
    details: [
      "Sets spec.runState to Paused. The VM stays protected. After a failover it runs briefly, and is paused again.",
    ],
    examples: [{ line: "pause web", summary: "pause the VM until it is resumed" }],
  },
  resume: {
    ...common,
    summary: "continue a paused VM",
    flags: ["wait", "timeout"],
    waits: waitUntil("the VM runs"),
    details: [],
    examples: [{ line: "resume web", summary: "resume the VM, also after virtctl pause" }],
  },
} as const;

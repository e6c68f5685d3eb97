/** Table of all commands, in the order of the help. Parsing, help and completion derive from it, so they stay consistent. */
import { ACCEPT_CONTENT_COMMAND } from "./commands/accept-content.ts";
import { COMPLETION_COMMAND } from "./commands/completion.ts";
import { CONSOLE_COMMAND } from "./commands/console.ts";
import { DESCRIBE_COMMAND } from "./commands/describe.ts";
import { DOCTOR_COMMAND } from "./commands/doctor.ts";
import { EVENTS_COMMAND } from "./commands/events.ts";
import { EXPORT_COMMAND } from "./commands/export.ts";
import { FAILOVER_COMMAND } from "./commands/failover.ts";
import { FAULTS_COMMAND } from "./commands/faults.ts";
import { IMPORT_COMMAND } from "./commands/import.ts";
import { INCIDENTS_COMMAND, NOTIFY_COMMAND } from "./commands/incidents.ts";
import { INSTALL_COMMAND } from "./commands/install.ts";
import { INVITE_COMMAND, JOIN_COMMAND } from "./commands/join.ts";
import { MAINTENANCE_COMMAND } from "./commands/maintenance.ts";
import { PAIR_COMMAND } from "./commands/pair.ts";
import {
  START_COMMAND,
  STOP_COMMAND,
  RESTART_COMMAND,
  RESET_COMMAND,
  PAUSE_COMMAND,
  RESUME_COMMAND,
} from "./commands/power.ts";
import { PROTECT_COMMAND } from "./commands/protect.ts";
import { RECOVERY_COMMAND } from "./commands/recovery.ts";
import { REPLACE_SERVER_COMMAND } from "./commands/replace-server.ts";
import { RESIZE_COMMAND } from "./commands/resize.ts";
import { RESYNC_COMMAND } from "./commands/resync.ts";
import { RETIRED_COMMAND } from "./commands/retired.ts";
import { SERIAL_COMMAND } from "./commands/serial.ts";
import { SLOW_COMMAND, ADVISE_COMMAND } from "./commands/slow.ts";
import { SNAPSHOT_COMMAND, RESTORE_COMMAND } from "./commands/snapshot.ts";
import { STATUS_COMMAND } from "./commands/status.ts";
import { SUPPORT_BUNDLE_COMMAND } from "./commands/support-bundle.ts";
import { SWITCHOVER_COMMAND } from "./commands/switchover.ts";
import { UNPROTECT_COMMAND } from "./commands/unprotect.ts";
import { CHART_VAULT_COMMAND } from "./commands/vault.ts";
import { VERIFY_COMMAND } from "./commands/verify.ts";
import { VERSION_COMMAND } from "./commands/version.ts";
import { VNC_COMMAND } from "./commands/vnc.ts";
import { COMMON_FLAGS, type CommandSpec, type Flags, SHARED_FLAGS } from "./shell/command.ts";

/** The only command without a function, because it shows this table. */
const HELP_COMMAND: CommandSpec = {
  summary: "show this text, or the help of a command",
  usage: "[COMMAND]",
  arguments: { min: 0, max: 1 },
  flags: {},
  details: [],
  examples: [],
};

export const COMMANDS = {
  status: STATUS_COMMAND,
  describe: DESCRIBE_COMMAND,
  protect: PROTECT_COMMAND,
  unprotect: UNPROTECT_COMMAND,
  start: START_COMMAND,
  stop: STOP_COMMAND,
  restart: RESTART_COMMAND,
  reset: RESET_COMMAND,
  pause: PAUSE_COMMAND,
  resume: RESUME_COMMAND,
  switchover: SWITCHOVER_COMMAND,
  failover: FAILOVER_COMMAND,
  resync: RESYNC_COMMAND,
  resize: RESIZE_COMMAND,
  verify: VERIFY_COMMAND,
  maintenance: MAINTENANCE_COMMAND,
  "replace-server": REPLACE_SERVER_COMMAND,
  pair: PAIR_COMMAND,
  "accept-content": ACCEPT_CONTENT_COMMAND,
  snapshot: SNAPSHOT_COMMAND,
  restore: RESTORE_COMMAND,
  retired: RETIRED_COMMAND,
  recovery: RECOVERY_COMMAND,
  import: IMPORT_COMMAND,
  export: EXPORT_COMMAND,
  vault: CHART_VAULT_COMMAND,
  invite: INVITE_COMMAND,
  join: JOIN_COMMAND,
  events: EVENTS_COMMAND,
  faults: FAULTS_COMMAND,
  slow: SLOW_COMMAND,
  advise: ADVISE_COMMAND,
  incidents: INCIDENTS_COMMAND,
  notify: NOTIFY_COMMAND,
  install: INSTALL_COMMAND,
  doctor: DOCTOR_COMMAND,
  vnc: VNC_COMMAND,
  serial: SERIAL_COMMAND,
  console: CONSOLE_COMMAND,
  "support-bundle": SUPPORT_BUNDLE_COMMAND,
  completion: COMPLETION_COMMAND,
  version: VERSION_COMMAND,
  help: HELP_COMMAND,
} as const;

export type CommandName = keyof typeof COMMANDS;
export const COMMAND_NAMES = Object.keys(COMMANDS) as readonly CommandName[];

/** The flags of all commands, because a flag may precede the command. */
export const ALL_FLAGS: Flags = Object.fromEntries(
  [SHARED_FLAGS, ...Object.values(COMMANDS).map(({ flags }) => flags)].flatMap((flags) => Object.entries(flags)),
);

export const resolveCommandName = (word = ""): CommandName | undefined => COMMAND_NAMES.find((name) => name === word);

/** All flags of a command; its own come first. */
export const listFlags = (command: CommandName): Flags => ({ ...COMMANDS[command].flags, ...COMMON_FLAGS });

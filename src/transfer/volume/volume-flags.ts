/** Commands and flags of the volume helper. */
import { integerValue, type ProgramSpec } from "../../lib/flag-table.ts";

export const VOLUME_PROGRAM = {
  name: "node src/main/volume.ts",
  summary: "Accesses a VM's volume from a helper pod, for import, export and recovery.",
  commands: {
    hold: { help: "keep the pod running until the volume has been idle for 15 minutes" },
    serve: { args: ["read|write", "PATH"], help: "serve the volume on standard input and output" },
    "serve-firmware": {
      args: ["DIR", "[INSTANCE UUID]"],
      help: "serve the firmware state in a volume as a disk; with an instance, receive it",
    },
    fill: {
      args: ["PATH"],
      required: ["vault-host", "vault-port", "tls", "guest", "point", "disk", "bytes"],
      help: "restore a disk from a recovery point",
    },
  },
  flags: {
    "vault-host": { value: "HOST", help: "the host of the vault" },
    "vault-port": { value: integerValue(), help: "the port of the vault" },
    tls: { value: "DIR", help: "the directory with tls.crt, tls.key and ca.crt" },
    guest: { value: "UID", help: "the UID of the VM in the vault" },
    point: { value: integerValue(), help: "the number of the recovery point" },
    disk: { value: integerValue(), help: "the index of the disk" },
    bytes: { value: integerValue(), help: "the size of the disk" },
    instance: {
      value: "NAME",
      help: "the disk is a firmware image; unpack it into the directory PATH for this instance",
    },
    uuid: { value: "UUID", help: "the firmware UUID of that instance" },
    since: { value: integerValue(), help: "the point that the file already contains; only changes are transferred" },
  },
} as const satisfies ProgramSpec;

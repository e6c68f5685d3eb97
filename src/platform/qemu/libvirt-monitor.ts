/**
 * QMP to a QEMU that has no monitor but libvirt's, as `virsh qemu-monitor-command` and `qemu-monitor-event` do it. libvirt marks
 * such a domain as tainted, and ignores jobs and migrations that it has not started itself.
 */
import type { Socket } from "node:net";
import { encodeCall, encodeXdr, LibvirtConnection, type Procedure, type XdrReader } from "./libvirt-rpc.ts";
import type { QmpEvent } from "./qmp-client.ts";
import type { QmpCommandName, QmpCommands, QmpRequest } from "./qmp-commands.ts";
import { QmpFailure } from "./qmp-failure.ts";

/** From libvirt's remote_protocol.x and qemu_protocol.x. */
const REMOTE = 0x20008086;
const QEMU = 0x20008087;
const PROCEDURES = {
  open: { name: "the connection", program: REMOTE, number: 1 },
  describe: { name: "the description of the domain", program: REMOTE, number: 14 },
  lookUp: { name: "the search for the domain", program: REMOTE, number: 23 },
  authenticate: { name: "the ways to authenticate", program: REMOTE, number: 66 },
  command: { name: "a command to QEMU", program: QEMU, number: 1 },
  watch: { name: "the events of QEMU", program: QEMU, number: 4 },
  event: { name: "an event", program: QEMU, number: 6 },
} satisfies Record<string, Procedure>;
/** The uuid and id that follow the name in a domain reference. */
const DOMAIN_TAIL_BYTES = 20;

export type LibvirtTarget = {
  /** The path of the daemon's socket in this process's mount namespace. */
  readonly socketPath: string;
  /** Whether the daemon runs as root. */
  readonly isSystem: boolean;
  readonly domain: string;
};

export class LibvirtMonitor {
  readonly #connection: LibvirtConnection;
  /** The reference to the domain, in XDR. */
  readonly #domain: Buffer;

  private constructor(connection: LibvirtConnection, domain: Buffer) {
    this.#connection = connection;
    this.#domain = domain;
  }

  /** Rejects with a LibvirtFailure. */
  static async open({ socketPath, isSystem, domain }: LibvirtTarget): Promise<LibvirtMonitor> {
    const connection = new LibvirtConnection(socketPath);
    try {
      // A daemon that runs as root lets root in without polkit, but only after this call.
      await connection.call(PROCEDURES.authenticate, encodeXdr());
      await connection.call(PROCEDURES.open, encodeXdr(1, isSystem ? "qemu:///system" : "qemu:///session", 0));
      const found = await connection.call(PROCEDURES.lookUp, encodeXdr(domain));
      return new LibvirtMonitor(connection, found.bytes);
    } catch (error) {
      connection.socket.destroy();
      throw error;
    }
  }

  /** Resolves with the close reason. */
  get closed(): Promise<string> {
    return this.#connection.closed;
  }

  /** The live domain XML. The migratable form would have host-model instead of the VM's actual CPU. */
  async readDomain(): Promise<string> {
    return (await this.#connection.call(PROCEDURES.describe, encodeXdr(this.#domain, 0))).text();
  }

  /** Rejects with a QmpFailure if QEMU refuses, and with a LibvirtFailure if libvirt does. */
  async execute<Name extends QmpCommandName>(
    command: Name,
    args: QmpCommands[Name]["args"],
  ): Promise<QmpCommands[Name]["returns"]> {
    const response = await this.#connection.call(PROCEDURES.command, this.#encodeCommand(command, args));
    const { error, return: value } = JSON.parse(response.text()) as {
      readonly error?: { readonly class: string; readonly desc: string };
      readonly return?: unknown;
    };
    if (error !== undefined) {
      throw QmpFailure.rejected(command, error.class, error.desc);
    }
    return value;
  }

  /** An event may come before or after the response to the command that caused it. */
  async watch(onEvent: (event: QmpEvent) => void): Promise<void> {
    this.#connection.onMessage = ({ program, number }, body) => {
      if (program === PROCEDURES.event.program && number === PROCEDURES.event.number) {
        onEvent(parseEvent(body));
      }
    };
    await this.#connection.call(PROCEDURES.watch, encodeXdr(1, this.#domain, 0, 0));
  }

  /** For another process, which runs the commands by writing `bytes` to `socket`. Nothing else may use this monitor then. */
  prepareCommands(requests: readonly QmpRequest[]): { readonly socket: Socket; readonly bytes: Buffer } {
    const calls = requests.map(({ command, args }, serial) =>
      encodeCall(PROCEDURES.command, serial, this.#encodeCommand(command, args)),
    );
    return { socket: this.#connection.socket, bytes: Buffer.concat(calls) };
  }

  close(): void {
    this.#connection.socket.destroy();
  }

  #encodeCommand(execute: string, args: unknown): Buffer {
    return encodeXdr(this.#domain, JSON.stringify({ execute, arguments: args }), 0);
  }
}

/** The id of the registration and the domain come first, and the seconds have 64 bits. */
function parseEvent(body: XdrReader): QmpEvent {
  body.skip(4).text();
  const event = body.skip(DOMAIN_TAIL_BYTES).text();
  const seconds = body.number() * 2 ** 32 + body.number();
  const atMs = seconds * 1_000 + body.number() / 1_000;
  const data = JSON.parse(body.optionalText() ?? "{}") as QmpEvent["data"] | null;
  return { event, data: data ?? {}, atMs };
}

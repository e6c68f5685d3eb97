/**
 * What the two migrators of a guest tell one another, as lines of JSON on a connection with mutual TLS. The source connects to
 * the port of the guest's engines. Disks and memory have connections of their own, which carry QEMU's bytes; ALPN tells the kinds
 * apart.
 *
 *   source -> offer       the machine as it runs; answered by ready or refused. A target of another attempt hangs up
 *   source -> drain       no more memory is sent for now; answered by drained when QEMU has read so many bytes of it
 *   source -> switching   the disks are complete, and the rest of the memory follows
 *   target -> loaded      QEMU has all of the guest
 *   source -> granted     the quorum's record names the target
 *   target -> runs        the guest runs, and its output is open
 *   both   -> beat        twice a second
 */
import {
  aList,
  aName,
  aNumber,
  anObject,
  aText,
  aTextOf,
  aVariant,
  parseJsonText,
} from "../../../lib/message-parsers.ts";

/** The names of the connections' kinds in ALPN. */
export const MIGRATION_CHANNELS = {
  control: "twinrun-migration/2",
  disks: "twinrun-migration-disks/1",
  memory: "twinrun-migration-memory/1",
} as const;

export type OfferedDisk = { readonly device: string; readonly bytes: number };

export type LinkMessage =
  | {
      readonly tag: "offer";
      readonly attempt: string;
      /** See platform/qemu/machine-comparison.ts. */
      readonly facts: readonly string[];
      readonly disks: readonly OfferedDisk[];
    }
  | { readonly tag: "ready" }
  /** The target's machine differs. */
  | { readonly tag: "refused"; readonly message: string }
  | { readonly tag: "drain"; readonly bytes: number }
  | { readonly tag: "drained" }
  /** `stoppedMs` is how long the guest has stood still so far. */
  | { readonly tag: "switching"; readonly stoppedMs: number }
  | { readonly tag: "loaded" }
  | { readonly tag: "granted" }
  | { readonly tag: "runs" }
  | { readonly tag: "beat" };

const FACTS_MAX = 1_024;
export const LINK_TEXT_MAX = 900;

const aMessage = aVariant<LinkMessage>({
  offer: {
    attempt: aName,
    facts: aList(aText, FACTS_MAX),
    disks: aList(anObject<OfferedDisk>({ device: aName, bytes: aNumber })),
  },
  ready: {},
  refused: { message: aTextOf(LINK_TEXT_MAX) },
  drain: { bytes: aNumber },
  drained: {},
  switching: { stoppedMs: aNumber },
  loaded: {},
  granted: {},
  runs: {},
  beat: {},
});

/** Throws a MessageFailure that names the field. */
export const parseLinkMessage = (line: Uint8Array): LinkMessage => aMessage(parseJsonText(line), "message");

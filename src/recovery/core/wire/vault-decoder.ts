/**
 * Cuts a stream of bytes into the frames of vault-wire.ts.
 *
 * Every length is checked before anything is allocated for it. The first bytes that are no frame throw, and so does every later push:
 * a stream that lost its place never finds it again. Payloads of frames that were returned are valid for ever.
 */
import {
  aBoolean,
  aList,
  aName,
  anObject,
  aNumber,
  aText,
  aTextOf,
  aVariant,
  aWord,
  optional,
  orNull,
  type Parse,
  parseJsonText,
} from "../../../lib/message-parsers.ts";
import {
  MANIFEST_LENGTH_MAX,
  type PointGroup,
  type VaultOutlook,
  type Whereabouts,
  type PointSummary,
  type RecoveredGuest,
  type RecoveredMachine,
  type PointHardware,
  type KeptGuest,
} from "../../../replication/core/journal/recovery-order.ts";
import {
  BLOCK_BYTES_MAX,
  type DiskRun,
  type FromVault,
  HASH_BYTES,
  RUNS_PER_FRAME_MAX,
  SECTOR_BYTES,
  SINCE_POINTS_MAX,
  type ToVault,
  VAULT_FRAME_TYPES,
  VAULT_HEADER_BYTES,
  VAULT_MAGIC,
  VAULT_PAYLOAD_BYTES_MAX,
  type VaultFrame,
  type VaultFrameTag,
  VaultWireFailure,
  WANTED_RUNS_MAX,
  FULL_LIST_POINTS_MAX,
  SHORT_LIST_POINTS_MAX,
} from "./vault-wire.ts";

type Header = { readonly tag: VaultFrameTag; readonly length: number };

const SENTENCE_CHARACTERS_MAX = 4096;
/** The most guests of one site; a longer list does not fit into a message. */
const GUESTS_MAX = 1024;
const NOTHING = new Uint8Array(0);

export class VaultDecoder {
  readonly #parse: Parse<ToVault | FromVault>;
  readonly #head = new Uint8Array(VAULT_HEADER_BYTES);
  #headFilled = 0;
  #header: Header | undefined;
  #payload = NOTHING;
  #payloadFilled = 0;
  #failure: unknown;

  /** `from`: who sends what is decoded. */
  constructor(from: "courier" | "vault") {
    this.#parse = from === "courier" ? aMessageToVault : aMessageFromVault;
  }

  /** The frames that end in `chunk`, in order. */
  push(chunk: Uint8Array): readonly VaultFrame[] {
    if (this.#failure !== undefined) {
      throw this.#failure as Error;
    }
    const frames: VaultFrame[] = [];
    try {
      for (let at = 0; at < chunk.length;) {
        at =
          this.#header === undefined ? this.#fillHead(chunk, at) : this.#fillPayload(this.#header, chunk, at, frames);
      }
    } catch (error) {
      this.#failure = error;
      throw error;
    }
    return frames;
  }

  #fillHead(chunk: Uint8Array, at: number): number {
    const end = Math.min(chunk.length, at + VAULT_HEADER_BYTES - this.#headFilled);
    this.#head.set(chunk.subarray(at, end), this.#headFilled);
    this.#headFilled += end - at;
    if (this.#headFilled === VAULT_HEADER_BYTES) {
      this.#headFilled = 0;
      this.#header = decodeHeader(new DataView(this.#head.buffer));
      this.#payload = new Uint8Array(this.#header.length);
      this.#payloadFilled = 0;
    }
    return end;
  }

  #fillPayload(header: Header, chunk: Uint8Array, at: number, frames: VaultFrame[]): number {
    const end = Math.min(chunk.length, at + header.length - this.#payloadFilled);
    this.#payload.set(chunk.subarray(at, end), this.#payloadFilled);
    this.#payloadFilled += end - at;
    if (this.#payloadFilled === header.length) {
      const payload = this.#payload;
      this.#header = undefined;
      this.#payload = NOTHING;
      frames.push(this.#decode(header.tag, payload));
    }
    return end;
  }

  #decode(tag: VaultFrameTag, payload: Uint8Array<ArrayBuffer>): VaultFrame {
    const view = new DataView(payload.buffer);
    switch (tag) {
      case "message":
        return { tag, message: this.#parse(parseJsonText(payload), "message") };
      case "blocks":
        return decodeBlocks(payload, view);
      case "zeros": {
        const { runs, end } = decodeRuns(view, 4, 16);
        if (end !== payload.length) {
          throw bad("zeros with bytes behind their runs");
        }
        return { tag, disk: view.getUint8(0), runs };
      }
      case "hashes":
        if ((payload.length - 8) % HASH_BYTES !== 0 || payload.length === 8) {
          throw bad("half a hash");
        }
        return { tag, disk: view.getUint8(0), firstGranule: view.getUint32(4, true), hashes: payload.subarray(8) };
    }
  }
}

const TAGS = new Map(Object.entries(VAULT_FRAME_TYPES).map(([tag, type]) => [type as number, tag as VaultFrameTag]));
const PAYLOAD_BYTES_MIN: Readonly<Record<VaultFrameTag, number>> = {
  message: 2,
  blocks: 12 + 12 + 1,
  zeros: 8 + 16,
  hashes: 8 + HASH_BYTES,
};

function decodeHeader(view: DataView): Header {
  const tag = TAGS.get(view.getUint8(2));
  const length = view.getUint32(4, true);
  if (view.getUint16(0, true) !== VAULT_MAGIC || tag === undefined || view.getUint8(3) !== 0) {
    throw bad("no header of a frame");
  }
  if (length < PAYLOAD_BYTES_MIN[tag] || length > VAULT_PAYLOAD_BYTES_MAX[tag]) {
    throw bad(`a ${tag} frame of ${length} bytes`);
  }
  return { tag, length };
}

function decodeBlocks(payload: Uint8Array, view: DataView): VaultFrame {
  const rawBytes = view.getUint32(4, true);
  const { runs, end } = decodeRuns(view, 8, 12);
  const isCompressed = view.getUint8(1) === 1;
  const data = payload.subarray(end);
  const fits = runs.reduce((sum, { bytes }) => sum + bytes, 0) === rawBytes && rawBytes <= BLOCK_BYTES_MAX;
  if (!fits || data.length === 0 || (!isCompressed && data.length !== rawBytes) || view.getUint8(1) > 1) {
    throw bad("blocks whose data is not that of their runs");
  }
  return { tag: "blocks", disk: view.getUint8(0), runs, isCompressed, rawBytes, data };
}

/** The runs whose count stands at `at`, and where the rest begins. */
function decodeRuns(view: DataView, at: number, runBytes: 12 | 16): { readonly runs: DiskRun[]; readonly end: number } {
  const count = view.getUint32(at, true);
  const end = at + 4 + count * runBytes;
  if (count === 0 || count > RUNS_PER_FRAME_MAX || end > view.byteLength) {
    throw bad(`${count} runs`);
  }
  const runs = Array.from({ length: count }, (_, index) => {
    const place = at + 4 + index * runBytes;
    const offset = Number(view.getBigUint64(place, true));
    const bytes = runBytes === 12 ? view.getUint32(place + 8, true) : Number(view.getBigUint64(place + 8, true));
    if (
      offset % SECTOR_BYTES !== 0 ||
      bytes % SECTOR_BYTES !== 0 ||
      bytes === 0 ||
      !Number.isSafeInteger(offset + bytes)
    ) {
      throw bad(`a run of ${bytes} bytes at ${offset}`);
    }
    return { offset, bytes };
  });
  return { runs, end };
}

function bad(problem: string): VaultWireFailure {
  const says = `the other end sent ${problem}: it is no Twinrun, or one of another version`;
  return new VaultWireFailure({ code: "BadVaultFrame", problem }, says);
}

const aSentence = aTextOf(SENTENCE_CHARACTERS_MAX);

const aMachine = anObject<RecoveredMachine>({
  processors: aNumber,
  memoryMiB: aNumber,
  firmware: aWord({ BIOS: true, UEFI: true }),
  chipset: aWord({ pc: true, q35: true }),
  disks: aList(anObject({ id: aName, bus: aWord({ virtio: true, sata: true, scsi: true }) })),
  nics: aList(anObject({ mac: aName, model: aWord({ virtio: true, e1000: true, e1000e: true, rtl8139: true }) })),
});

export const aRecoveredGuest = anObject<RecoveredGuest>({
  uid: aName,
  name: aName,
  machine: aMachine,
  manifest: optional(aTextOf(MANIFEST_LENGTH_MAX)),
});

export const aPointGroup = anObject<PointGroup>({ name: aName, size: aNumber });

const aTest = anObject<NonNullable<PointSummary["test"]>>({
  at: aName,
  passed: aBoolean,
  isUnknown: optional(aBoolean),
  message: aSentence,
});
const anOutlook = anObject<VaultOutlook>({ fullInDays: optional(aNumber), lastTest: optional(aTest) });

const aPoint = anObject<PointSummary>({
  number: aNumber,
  at: aName,
  kind: aWord({ Crash: true, Application: true }),
  group: optional(aPointGroup),
  bytes: aNumber,
  hasMemory: optional(aBoolean),
  lockedUntil: optional(aName),
  test: optional(aTest),
});
const somePoints = aList(aPoint, SHORT_LIST_POINTS_MAX);

const someDisks = aList(anObject({ id: aName, bytes: aNumber }));

const aPlace = { guest: aName, point: aNumber, disk: aNumber };

const anOtherSite = anObject<Whereabouts>({
  generation: aNumber,
  by: aText,
  reason: aSentence,
  at: aName,
  isPlanned: optional(aBoolean),
  returnPoint: optional(anObject({ number: aNumber, id: aName })),
});

const aMessageToVault = aVariant<ToVault>({
  hello: {
    guest: aRecoveredGuest,
    disks: someDisks,
    node: aName,
    term: aNumber,
    objectiveSeconds: aNumber,
    testEveryDays: optional(aNumber),
    nowMs: aNumber,
  },
  hashesWanted: { disk: aNumber, firstGranule: aNumber, count: aNumber },
  memoryOf: { point: aName },
  guestsWanted: { name: orNull(aName), uid: optional(aName), point: optional(aNumber) },
  readWanted: { guest: aName, point: aNumber, disk: aNumber, offset: aNumber, bytes: aNumber },
  pinWanted: { guest: aName, point: aNumber },
  tested: {
    guest: aName,
    point: aNumber,
    pointAt: aName,
    at: aName,
    result: aWord({ Passed: true, Failed: true, Unknown: true }),
    message: aSentence,
    durationSeconds: aNumber,
    by: aName,
  },
  startWanted: { guest: aName, by: aName, reason: aSentence, isPlanned: optional(aBoolean) },
  siteWanted: {
    guest: aName,
    takesBack: aBoolean,
    superseded: optional(anObject<{ generation: number; at: string }>({ generation: aNumber, at: aName })),
  },
  differenceWanted: {
    ...aPlace,
    since: aList(aName, SINCE_POINTS_MAX),
    runs: aList(anObject<DiskRun>({ offset: aNumber, bytes: aNumber }), WANTED_RUNS_MAX),
    from: aNumber,
  },
  pointHashesWanted: { ...aPlace, firstGranule: aNumber, count: aNumber },
  returned: { guest: aName, point: aNumber },
  returnWanted: {
    guest: aName,
    generation: aNumber,
    site: aName,
    uid: aName,
    by: aName,
    disks: aList(anObject({ id: aName, sentAs: aName })),
  },
  returnCalledOff: { guest: aName, uid: aName, unlessOvertaken: optional(aBoolean) },
  pointEnd: {
    id: aName,
    atMs: aNumber,
    epoch: aNumber,
    kind: aWord({ Crash: true, Application: true }),
    group: optional(aPointGroup),
    frames: aNumber,
    bytes: aNumber,
    lastOf: optional(aName),
  },
});

const aMessageFromVault = aVariant<FromVault>({
  welcome: {
    points: somePoints,
    newestPoint: orNull(aName),
    generation: aNumber,
    freeBytes: aNumber,
    outlook: optional(anOutlook),
    nowMs: aNumber,
  },
  guests: {
    guests: aList(
      anObject<KeptGuest>({
        guest: aRecoveredGuest,
        site: aName,
        disks: someDisks,
        generation: aNumber,
        points: aList(aPoint, FULL_LIST_POINTS_MAX),
        earlier: optional(
          aList(
            anObject<PointHardware>({ untilPoint: aNumber, disks: someDisks, machine: aMachine }),
            FULL_LIST_POINTS_MAX,
          ),
        ),
      }),
      GUESTS_MAX,
    ),
  },
  readEnd: {},
  pinned: {},
  testNoted: {},
  returnProgress: {
    phase: aWord({
      Sending: true,
      Copying: true,
      Stopping: true,
      Finishing: true,
      Returned: true,
      CalledOff: true,
      Overtaken: true,
    }),
    readBytes: aNumber,
    obstacle: optional(aSentence),
  },
  started: { generation: aNumber },
  site: { elsewhere: orNull(anOtherSite) },
  difference: { isKnown: aBoolean },
  superseded: { generation: aNumber, by: aText, reason: aSentence, at: aName, isPlanned: optional(aBoolean) },
  refused: {
    code: aWord({
      StorageFull: true,
      StaleTerm: true,
      NotFound: true,
      NotWhole: true,
      NotAllowed: true,
      BadRequest: true,
      StorageFailed: true,
    }),
    message: aSentence,
  },
  pointKept: { id: aName, points: somePoints, freeBytes: aNumber, outlook: optional(anOutlook), nowMs: aNumber },
});

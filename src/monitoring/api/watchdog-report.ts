/**
 * What agents and the operator tell the watchdog: JSON in the body of `POST /news`, at most {@link NEWS_BYTES_MAX}. Who tells is
 * in the certificate. A field that a newer version has added is passed over, and one that an older version does not have is empty.
 *
 *   { runs: ["orders-5f2c"], runsAlone: [], standsBy: ["web-77ab"], ended: [], isCutOff: false,
 *     peersHeard: ["node-b"], peersSilent: [], isQuorumSilent: false, isLeaving: false, faults: [...] }      an agent
 *   { nodes: [{ name: "node-a", site: "east", isPlanned: true }], services: {...}, audiences: [...] }       the operator
 */
import { z } from "zod";

/** Ten times what a node with 20 guests says. */
export const NEWS_BYTES_MAX = 16 * 1024;
/** How often each source reports to the watchdog, even if nothing has changed. */
export const TELL_EVERY_MS = 10_000;

const name = z.string("a name").regex(/^[a-z0-9]([-a-z0-9.]{0,251}[a-z0-9])?$/, "a name of lower-case letters");
const names = z.array(name, "a list of names").max(2_000, "a list of up to 2000 names").default([]);
const yesOrNo = z.boolean("true or false").default(false);
const text = z.string("a text").max(1_024, "a text of up to 1024 characters");

/** An open record of cluster/core/faults/fault-log.ts. Faults of many guests that are the same are told once. */
const toldFault = z.object({
  node: name,
  component: z.string("a component").regex(/^[a-z]+(\/[^\s]{1,290})?$/, "a component such as disk/root"),
  code: z.string("a code").regex(/^[A-Z][A-Za-z0-9]{0,63}$/, "a code in PascalCase"),
  firstAt: z.string("a time").regex(/^[-0-9:.TZ]{10,40}$/, "a time"),
  /** Free text with paths and addresses: it leaves the cluster only where the watchdog's configuration allows it. */
  message: text.default(""),
  done: text.default(""),
  remedy: text.default(""),
});

const toldNode = z.object({
  name,
  /** The site of the node; empty if it belongs to none. */
  site: z.string("a site").max(63, "a site").default(""),
  /** Somebody works on the node: its silence is no incident. */
  isPlanned: yesOrNo,
  /** Parts of its hardware of which nobody wants to be told. */
  ignoredParts: z.array(text, "a list of parts").max(64, "a list of up to 64 parts").optional(),
});

/** A tenant's labels for notices. The watchdog uses only those that api/notice-labels.ts allows. */
const labels = z.record(z.string(), text, "labels").default({});

/** A ProtectedVM whose probe fails or is slow, and that no dependency is to blame for. */
const toldService = z.object({
  namespace: name,
  name,
  guest: name,
  isFailing: yesOrNo,
  probe: text,
  /** The ProtectedVMs that fail or are slow because of this one, in words. */
  dependents: text.default(""),
  labels,
  /** Twinrun's own sentences: the diagnosis of a slowdown, and what to do. Empty if there are none, or no room for them. */
  says: text.default(""),
  remedy: text.default(""),
});

const toldServices = z.object({
  troubled: z.array(toldService, "a list of services").max(2_000, "a list of up to 2000 services"),
  /** NAMESPACE/NAME of those that are not known to be well: they are not measured, or a dependency is to blame. */
  unclear: z.array(text, "a list of names").max(8_000, "a list of up to 8000 names"),
  /** For so many entries of the two lists there was no room. */
  leftOutCount: z.int("a count").min(0, "a count").default(0),
});

const toldAudience = z.object({ labels, guests: names });

/** A guest that is being protected while it runs, and that its ordinary instance on `node` still has. */
const toldMigration = z.object({
  guest: name,
  node: name,
  /** The guest stands still in the switch. */
  isStill: yesOrNo,
  /** For so long its owner lets it stand still. */
  maxPauseMs: z.int("a count").min(0, "a count").default(0),
});

const expiringCertificate = z.object({
  name: z.string("a name").regex(/^[a-z]{1,16}\/[-a-z0-9.]{1,253}$/, "a name such as node/host-a"),
  expiresAtMs: z.int("a time").min(0, "a time"),
});

const watchdogNews = z.object(
  {
    /** Guests that run on the node and would survive its loss. */
    runs: names,
    /** Guests that run on the node without protection. */
    runsAlone: names,
    /** Guests that have their other side on the node, or wait there to be started. */
    standsBy: names,
    /** Guests that shut themselves down, and are to stay so. */
    ended: names,
    /** There was no room for all guests. */
    isCutOff: yesOrNo,
    peersHeard: names,
    peersSilent: names,
    /** A guest of the node has no quorum that answers. */
    isQuorumSilent: yesOrNo,
    /** The agent was asked to end, and will be back. */
    isLeaving: yesOrNo,
    faults: z.array(toldFault, "a list of faults").max(64, "a list of up to 64 faults").default([]),
    nodes: z.array(toldNode, "a list of nodes").max(2_000, "a list of up to 2000 nodes").optional(),
    migrations: z.array(toldMigration, "a list of guests").max(2_000, "a list of up to 2000 guests").optional(),
    services: toldServices.optional(),
    /** Certificates that the sender depends on and that need renewal. */
    certificates: z
      .array(expiringCertificate, "a list of certificates")
      .max(16, "a list of up to 16 certificates")
      .optional(),
    /** The guests that have `spec.monitoring.notify`, by their labels. */
    audiences: z.array(toldAudience, "a list of audiences").max(2_000, "a list of up to 2000 audiences").optional(),
  },
  "an object",
);

export type WatchdogReport = z.output<typeof watchdogNews>;
export type ToldFault = WatchdogReport["faults"][number];
export type ToldNode = NonNullable<WatchdogReport["nodes"]>[number];
export type ToldMigration = z.output<typeof toldMigration>;
export type ToldService = z.output<typeof toldService>;
export type ToldServices = z.output<typeof toldServices>;
export type ToldAudience = z.output<typeof toldAudience>;

/** Returns undefined if the body is not a valid message. */
export function parseWatchdogNews(body: string): WatchdogReport | undefined {
  try {
    const parsed = watchdogNews.safeParse(JSON.parse(body));
    return parsed.success ? parsed.data : undefined;
  } catch {
    return undefined;
  }
}

/**
 * When `install` ends with the smoke test. An installation is proven once that test has passed, which is recorded on the
 * operator's ServiceAccount: an upgrade retains the record, an uninstallation deletes it, and a change of it restarts no pod.
 */
import type { ObjectHead } from "../../../cluster/core/objects/object-views.ts";
import { isSameJson, type Json, readPath, readText } from "../../../lib/json-merge.ts";
import { SMOKE_TEST_LABEL } from "./smoke-test-vm.ts";

export const PROOF_ACCOUNT = "twinrun-operator";
export const PROOF_ANNOTATION = "twinrun.dev/smoke-test-passed";

export type ProofFacts = {
  readonly record: ObjectHead | undefined;
  /** The ProtectedVMs of all namespaces. */
  readonly vms: readonly ObjectHead[];
  /** The values before this command; undefined for a new installation. */
  readonly installed: Json | undefined;
  readonly values: Json;
};

export type ProofPlan = {
  readonly runsSmokeTest: boolean;
  /** The check that cannot pass yet. */
  readonly pendingCheck: string | undefined;
  /** The command's last lines: what has not been tested, and what to do next. */
  readonly notices: readonly string[];
};

/** A leftover of a killed smoke test is not a user's VM. */
export const hasUserVms = (vms: readonly ObjectHead[]): boolean =>
  vms.some(({ metadata }) => metadata.labels?.[SMOKE_TEST_LABEL] === undefined);

const NOT_TESTED = "No failover has been tested";

export function planProof(facts: ProofFacts): ProofPlan {
  const isProven = facts.record?.metadata.annotations?.[PROOF_ANNOTATION] !== undefined;
  const isDue = !isProven && !hasUserVms(facts.vms);
  const host = findNewHost(facts);
  const pendingCheck = host === "witness" ? "QuorumStore" : undefined;
  const invite = (next: string): string =>
    `The ${host ?? ""} must join next: kubectl twinrun invite ${host ?? ""} NAME. Then run kubectl twinrun ${next}.`;
  if (isDue) {
    const notices =
      host === undefined
        ? []
        : [`${NOT_TESTED}, because the ${host} has not joined.`, invite("install again, which tests a failover")];
    return { runsSmokeTest: host === undefined, pendingCheck, notices };
  }
  const notices = [
    isProven ? [] : `${NOT_TESTED}, because there are protected VMs. Run kubectl twinrun doctor --smoke-test.`,
    host === "witness" ? invite("doctor") : [],
  ];
  return { runsSmokeTest: false, pendingCheck, notices: notices.flat() };
}

/** Only an installation can invite a host, so one that the values name for the first time may not have joined. */
function findNewHost({ installed, values }: ProofFacts): "witness" | "quorum" | undefined {
  const isNew = (read: (each: Json | undefined) => unknown): boolean =>
    read(values) !== undefined && !isSameJson(read(values), read(installed));
  return isNew(readWitnessServer) ? "witness" : isNew(readExternalQuorum) ? "quorum" : undefined;
}

/** The last lines of an `install` that had to run the smoke test. */
export function formatProofResult(hasPassed: boolean, values: Json): readonly string[] {
  const witness = "If the witness has not joined yet: kubectl twinrun invite witness NAME.";
  return hasPassed
    ? ["Twinrun is installed, and a test VM has survived a failover."]
    : [
        "The installation is not complete: fix the failures above, and repeat the command.",
        ...(readWitnessServer(values) === undefined ? [] : [witness]),
      ];
}

const readWitnessServer = (values: Json | undefined): string | undefined =>
  readText(values, "quorum", "witness", "kind") === "quorum"
    ? readText(values, "quorum", "witness", "endpoint")
    : undefined;

const readExternalQuorum = (values: Json | undefined): unknown =>
  readPath(values, "quorum", "install") === false ? readPath(values, "quorum", "externalEndpoints") : undefined;

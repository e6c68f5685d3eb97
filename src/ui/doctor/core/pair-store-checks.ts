/** Doctor's check of the pair store: repeats which failures it survives, as the operator has found. */
import type { PairStoreData } from "../../../api/pair-store.ts";
import type { Known } from "../../../lib/known.ts";
import { findWitnessRemedy } from "../../../replication/core/pair-survival.ts";
import { failure, type Finding, note, unknownFinding, warning } from "./findings.ts";

const CHECK = "QuorumStore";

export function checkPairStore(state: Known<PairStoreData>, namespace: string): Finding {
  if (state.tag !== "known") {
    return unknownFinding(CHECK, state, "report on the pair store");
  }
  const { reason, message = "" } = state.value;
  const listPods = `kubectl get pods -n ${namespace} -l 'app.kubernetes.io/component in (pair-store,operator)' -o wide`;
  if (reason === "Redundant") {
    return note(CHECK, message); // Passed checks are listed only on request.
  }
  return (reason === "AtRisk" ? warning : failure)(CHECK, message, findWitnessRemedy(message) ?? listPods);
}

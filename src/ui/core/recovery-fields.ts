/** Form fields for recovering a guest from another site. */
import { AT_HINT, isValidAt } from "../../api/recover-from.ts";
import { type FieldErrors, validateName } from "./form-fields.ts";
import type { NewProtectedVm } from "./new-protection.ts";
import { encodeRecovery, defaultRecoveredName, type RecoveryOperation } from "./new-recovery.ts";
import {
  encodeOptions,
  encodePlacement,
  validateProtectionFields,
  defaultProtectionFields,
  type ProtectionFields,
} from "./protection-fields.ts";

type OwnFields = {
  readonly verb: string;
  readonly guest: string;
  readonly uid: string;
  readonly at: string;
  readonly reason: string;
  readonly namespace: string;
  readonly name: string;
  readonly place: string;
};
export type RecoveryFields = ProtectionFields & OwnFields;

const REASON_LENGTH_MAX = 1_024;

/** Defaults to a test, which is harmless. */
const parseOperation = (verb: string): RecoveryOperation => (verb === "start" || verb === "move" ? verb : "test");

/** A guest is recovered in the namespace, and under the name, that it had. */
export function defaultRecoveryFields({ guest, verb }: Pick<OwnFields, "guest" | "verb">): OwnFields {
  const [namespace = "", name = ""] = guest.split("/");
  const operation = parseOperation(verb);
  return {
    verb: operation,
    guest,
    uid: "",
    at: "Latest",
    reason: "",
    namespace,
    name: name === "" ? "" : defaultRecoveredName(guest, operation),
    place: "any",
  };
}

/** A test is not protected, so only its placement applies. */
const pickProtection = (fields: RecoveryFields): ProtectionFields => {
  const { mode, policy, maxAddedLatencyMs, detectionTimeoutMs } = defaultProtectionFields([]);
  return fields.verb === "test" ? { ...fields, mode, policy, maxAddedLatencyMs, detectionTimeoutMs } : fields;
};

export function validateRecoveryFields(fields: RecoveryFields): FieldErrors {
  const { verb, guest, at, reason } = fields;
  const parts = guest.split("/");
  const isGuest = parts.length === 2 && parts.every((part) => validateName(part) === undefined);
  const hasReason = verb === "test" || (reason !== "" && reason.length <= REASON_LENGTH_MAX);
  return {
    ...validateProtectionFields(pickProtection(fields)),
    guest: isGuest ? undefined : "must be NAMESPACE/NAME, such as shop/web",
    at: verb === "move" || isValidAt(at) ? undefined : `must be ${AT_HINT}`,
    reason: hasReason ? undefined : `must say why the VM is to run here, in ${REASON_LENGTH_MAX} characters at most`,
    namespace: validateName(fields.namespace),
    name: validateName(fields.name),
  };
}

export function encodeRecoveryFields(fields: RecoveryFields): NewProtectedVm {
  const { guest, namespace, name } = fields;
  const [verb, protection] = [parseOperation(fields.verb), pickProtection(fields)];
  const at = verb === "move" || fields.at === "Latest" ? undefined : fields.at;
  const reason = verb === "test" ? undefined : fields.reason;
  const { metadata, spec } = encodeRecovery({
    verb,
    guest,
    uid: fields.uid === "" ? undefined : fields.uid,
    namespace,
    name,
    at,
    reason,
    mode: protection.mode,
    placement: encodePlacement(protection),
  });
  return { metadata, spec: { ...spec, ...encodeOptions(protection) } };
}

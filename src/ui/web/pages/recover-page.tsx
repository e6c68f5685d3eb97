/**
 * Page that tests, starts or moves another site's VM here, like `kubectl twinrun recovery`. The URL can preset the VM
 * and verb.
 */
import type { ReactNode } from "react";
import { buildRecoveryConfirmation } from "../../core/new-recovery.ts";
import {
  encodeRecoveryFields,
  validateRecoveryFields,
  defaultRecoveryFields,
  type RecoveryFields,
} from "../../core/recovery-fields.ts";
import { PageLink, useLocation } from "../live.tsx";
import { asProtectedVm } from "../new-objects.ts";
import { DraftForm } from "../components/draft-form.tsx";
import { RadioField, TextField, useForm } from "../components/form-controls.tsx";
import { PageHead } from "../components/page-head.tsx";
import { PlacementControls, ProtectionControls, useProtectionChoices } from "../components/protection-controls.tsx";

const ACTIONS = [
  ["test", "Test it.", "It boots in an isolated network, while the original keeps running at its site."],
  ["start", "Start it.", "Its site is lost. It runs here from now on; writes after the recovery point are lost."],
  ["move", "Move it.", "It still runs at its site. No data is lost."],
] as const;

const VERBS: Readonly<Record<string, string>> = { test: "Test", start: "Start", move: "Move" };

export function RecoverPage(): ReactNode {
  const query = new URLSearchParams(useLocation().split("?")[1]);
  const choices = useProtectionChoices();
  const form = useForm<RecoveryFields>((entered) => {
    const requested = { guest: query.get("guest") ?? "", verb: query.get("verb") ?? "", ...entered };
    return { ...choices.getDefaults(entered), ...defaultRecoveryFields(requested), uid: query.get("uid") ?? "" };
  }, validateRecoveryFields);
  const { verb, guest } = form.values;
  const desired = asProtectedVm(encodeRecoveryFields(form.values));
  const isTest = verb === "test";
  return (
    <>
      <PageHead title="Recover a VM" description="This cluster's vault stores recovery points of VMs from other sites.">
        <PageLink to={{ tag: "vault" }} className="pf-v6-c-button pf-m-secondary">
          List the vault&apos;s VMs
        </PageLink>
      </PageHead>
      <DraftForm
        validate={form.validate}
        objects={[desired]}
        submitLabel={`${VERBS[verb] ?? ""} ${guest}`}
        confirmation={isTest ? undefined : buildRecoveryConfirmation(desired)}
        redirectTo={{ tag: "recovery" }}
      >
        <TextField
          label="Source VM"
          hint="NAMESPACE/NAME at its source site, such as shop/web."
          {...form.bind("guest")}
        />
        <TextField label="UID" hint="Only if the vault has several VMs of that name." {...form.bind("uid")} />
        <RadioField label="Action" options={ACTIONS} {...form.bind("verb")} />
        {verb !== "move" && (
          <TextField
            label="Recovery point"
            hint="Latest, the number of a point, or a time such as 2026-01-31T08:30:00Z."
            {...form.bind("at")}
          />
        )}
        {!isTest && <TextField label="Reason" hint="The vault records it, with your name." {...form.bind("reason")} />}
        <div className="tw-form__pair">
          <TextField label="Target namespace" {...form.bind("namespace")} />
          <TextField label="Target name" {...form.bind("name")} />
        </div>
        {isTest ? <PlacementControls form={form} /> : <ProtectionControls form={form} />}
      </DraftForm>
    </>
  );
}

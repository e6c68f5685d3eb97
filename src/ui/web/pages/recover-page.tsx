/** Tests, starts or moves a guest of another site here, as `kubectl twinrun recovery` does. The address may fill in `guest` and `verb`. */
import { type ReactNode } from "react";
import { askTakeover } from "../../core/new-recovery.ts";
import {
  encodeRecoveryFields,
  findRecoveryTroubles,
  proposeRecovery,
  type RecoveryFields,
} from "../../core/recovery-fields.ts";
import { useAddress } from "../live.tsx";
import { asProtectedVm } from "../new-objects.ts";
import { DraftForm } from "../components/draft-form.tsx";
import { RadioField, TextField, useForm } from "../components/form-controls.tsx";
import { PageHead } from "../components/page-head.tsx";
import { PlaceControls, ProtectionControls, useProtectionChoices } from "../components/protection-controls.tsx";

const DEEDS = [
  ["test", "Test it.", "It boots in a network that leads nowhere, while the real one runs on at its site."],
  ["start", "Start it.", "Its site is lost. It runs here from now on; what it wrote after the point is not in it."],
  ["move", "Move it.", "It still runs at its site. Nothing of it is lost."],
] as const;

const VERBS: Readonly<Record<string, string>> = { test: "Test", start: "Start", move: "Move" };

export function RecoverPage(): ReactNode {
  const query = new URLSearchParams(useAddress().split("?")[1]);
  const choices = useProtectionChoices();
  const form = useForm<RecoveryFields>((given) => {
    const asked = { guest: query.get("guest") ?? "", verb: query.get("verb") ?? "", ...given };
    return { ...choices.propose(given), ...proposeRecovery(asked) };
  }, findRecoveryTroubles);
  const { verb, guest } = form.values;
  const wanted = asProtectedVm(encodeRecoveryFields(form.values));
  const isTest = verb === "test";
  return (
    <>
      <PageHead
        title="Bring a guest here"
        sentence="The vault of this cluster keeps recovery points of the guests of other sites."
      />
      <DraftForm
        attempt={form.attempt}
        objects={[wanted]}
        verb={`${VERBS[verb] ?? ""} ${guest}`}
        question={isTest ? undefined : askTakeover(wanted)}
        then={{ tag: "recovery" }}
      >
        <TextField
          says="Guest"
          hint="NAMESPACE/NAME at the site that it comes from, such as shop/web."
          {...form.bind("guest")}
        />
        <TextField says="UID" hint="Only if the vault has several VMs of that name." {...form.bind("uid")} />
        <RadioField says="What is to happen" options={DEEDS} {...form.bind("verb")} />
        {verb !== "move" && (
          <TextField
            says="Recovery point"
            hint="Latest, the number of a point, or a time such as 2026-01-31T08:30:00Z."
            {...form.bind("at")}
          />
        )}
        {!isTest && <TextField says="Reason" hint="The vault keeps it, with your name." {...form.bind("reason")} />}
        <div className="tw-form__pair">
          <TextField says="Namespace here" {...form.bind("namespace")} />
          <TextField says="Name here" {...form.bind("name")} />
        </div>
        {isTest ? <PlaceControls form={form} /> : <ProtectionControls form={form} />}
      </DraftForm>
    </>
  );
}

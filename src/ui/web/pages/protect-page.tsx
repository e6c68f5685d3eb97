/** Page that protects an existing VM, like `kubectl twinrun protect`. */
import { type ReactNode } from "react";
import { findPresetObstacle } from "../../../api/guest-obstacles.ts";
import { listTemplateObstacles } from "../../../cluster/core/objects/template-obstacles.ts";
import { MAX_PAUSE_MS_DEFAULT } from "../../../api/live-protection.ts";
import { machineNameOf } from "../../../api/recover-from.ts";
import { type ClusterObject } from "../../../cluster/core/objects/cluster-objects.ts";
import { validateName, unlessEmpty } from "../../core/form-fields.ts";
import { findPauseTrouble } from "../../core/live-progress.ts";
import { encodeProtection } from "../../core/new-protection.ts";
import {
  encodeOptions,
  encodePlacement,
  findProtectionTroubles,
  type ProtectionFields,
} from "../../core/protection-fields.ts";
import { toSentence } from "../../core/protection-summary.ts";
import { readObject } from "../../../lib/json-merge.ts";
import { PageLink, useFeed, useMachines } from "../live.tsx";
import { asProtectedVm } from "../new-objects.ts";
import { DraftForm } from "../components/draft-form.tsx";
import { FeedNotice } from "../components/feed-notice.tsx";
import { type Form, SelectField, TextField, TickField, useForm } from "../components/form-controls.tsx";
import { NoticeBox } from "../components/notice-box.tsx";
import { PageHead } from "../components/page-head.tsx";
import { ProtectionControls, useProtectionChoices } from "../components/protection-controls.tsx";
import { listNetworkObstacles } from "../../../api/network-obstacles.ts";

const keyOf = ({ metadata }: ClusterObject): string => `${metadata.namespace ?? ""}/${metadata.name}`;

export function ProtectPage(): ReactNode {
  const virtualMachines = useFeed<ClusterObject>("VirtualMachine");
  const { machines, feed } = useMachines();
  const taken = new Set(machines.map(({ vm }) => `${vm.metadata.namespace ?? ""}/${machineNameOf(vm) ?? ""}`));
  const free = virtualMachines.objects
    .filter((each) => !taken.has(keyOf(each)))
    .toSorted((one, other) => (keyOf(one) < keyOf(other) ? -1 : 1));
  const sentence =
    virtualMachines.phase === "live" && free.length === 0
      ? "There are no unprotected VMs."
      : "It gets a standby on a second node, which takes over when the first node fails.";
  return (
    <>
      <PageHead title="Protect a VM" sentence={sentence}>
        <PageLink to={{ tag: "create" }} className="pf-v6-c-button pf-m-secondary">
          Create a VM
        </PageLink>
      </PageHead>
      <FeedNotice feed={virtualMachines} kind="VirtualMachine" />
      {free.length > 0 && feed.phase !== "loading" && <ProtectForm free={free} />}
    </>
  );
}

type Fields = ProtectionFields & {
  readonly machine: string;
  readonly name: string;
  readonly mayRestart: string;
  readonly maxPauseMs: string;
};

/** A VM that is restarted does not pause, so the entered value is ignored. */
const findPause = ({ mayRestart, maxPauseMs }: Fields): string => (mayRestart === "" ? maxPauseMs : "");

function ProtectForm({ free }: { readonly free: readonly ClusterObject[] }): ReactNode {
  const choices = useProtectionChoices();
  const keys = free.map(keyOf);
  const form = useForm<Fields>(
    (given) => {
      const machine = given.machine ?? keys[0] ?? "";
      return { ...choices.propose(given), machine, name: machine.split("/")[1] ?? "", mayRestart: "", maxPauseMs: "" };
    },
    (values) => ({
      ...findProtectionTroubles(values),
      machine: keys.includes(values.machine) ? undefined : "must exist and be unprotected",
      name: validateName(values.name),
      maxPauseMs: unlessEmpty(findPause(values), (text) => findPauseTrouble(Number(text))),
    }),
  );
  const { values } = form;
  const [namespace = "", virtualMachine = ""] = values.machine.split("/");
  const { name, mode } = values;
  const pause = findPause(values);
  const wanted = asProtectedVm(
    encodeProtection({
      namespace,
      name,
      virtualMachine,
      mode,
      mayRestart: values.mayRestart !== "",
      placement: encodePlacement(values),
      more: { ...encodeOptions(values), ...(pause === "" ? {} : { liveProtection: { maxPauseMs: Number(pause) } }) },
    }),
  );
  const refusals = free.filter((each) => keyOf(each) === values.machine).flatMap(listRefusals);
  return (
    <DraftForm
      attempt={form.attempt}
      objects={[wanted]}
      examined={wanted}
      verb={`Protect ${virtualMachine}`}
      refusal={refusals.length === 0 ? undefined : "This VM cannot be protected as it is."}
      then={{ tag: "machine", namespace, name }}
    >
      <div className="tw-form__pair">
        <SelectField says="Virtual machine" options={keys} {...form.bind("machine")} />
        <TextField says="ProtectedVM name" {...form.bind("name")} />
      </div>
      {refusals.map((says) => (
        <NoticeBox key={says} tone="danger" title={toSentence(says)} />
      ))}
      <ProtectionControls form={form} />
      <RunningControls form={form} />
    </DraftForm>
  );
}

function RunningControls({ form }: { readonly form: Form<Fields> }): ReactNode {
  return (
    <>
      <TickField
        says="Restart it once if it is running. Otherwise it is live-migrated to the second node and keeps its connections."
        {...form.bind("mayRestart")}
      />
      {form.values.mayRestart === "" && (
        <TextField
          says="Maximum migration pause"
          hint={`In milliseconds; ${MAX_PAUSE_MS_DEFAULT} if empty. A VM that dirties memory quickly needs more.`}
          {...form.bind("maxPauseMs")}
        />
      )}
    </>
  );
}

/** Lists blockers right away, before the user fills in the rest of the form. Doctor reports mere limitations later. */
function listRefusals({ spec = {} }: ClusterObject): readonly string[] {
  const preset = findPresetObstacle(spec);
  const ofPodNetwork = listNetworkObstacles(readObject(spec, "template", "spec"), "", () => undefined);
  const refused = [...listTemplateObstacles(readObject(spec, "template"), undefined), ...ofPodNetwork].filter(
    ({ severity }) => severity === "refused",
  );
  return [...(preset === undefined ? [] : [preset]), ...refused].map(({ message, remedy }) => `${message}: ${remedy}`);
}

/** Page that protects an existing VM, like `kubectl twinrun protect`. */
import type { ReactNode } from "react";
import { parseCount } from "../../../lib/count.ts";
import { listChangedBlockBlockers } from "../../../cluster/core/objects/changed-block-tracking.ts";
import { listTemplateBlockers } from "../../../cluster/core/objects/template-blockers.ts";
import { MAX_PAUSE_MS_DEFAULT } from "../../../api/live-protection.ts";
import { virtualMachineNameOf } from "../../../api/recover-from.ts";
import type { ClusterObject } from "../../../cluster/core/objects/cluster-objects.ts";
import { validateName, unlessEmpty } from "../../core/form-fields.ts";
import { validateMaxPause } from "../../core/live-progress.ts";
import { encodeProtection } from "../../core/new-protection.ts";
import {
  encodeOptions,
  encodePlacement,
  validateProtectionFields,
  type ProtectionFields,
} from "../../core/protection-fields.ts";
import { toSentence } from "../../core/protection-summary.ts";
import { readObject } from "../../../lib/json-merge.ts";
import { PageLink, useFeed, useVms } from "../live.tsx";
import { useUrlState } from "../use-url-state.ts";
import { asProtectedVm } from "../new-objects.ts";
import { DraftForm } from "../components/draft-form.tsx";
import { FeedAlert } from "../components/feed-alert.tsx";
import { type Form, SelectField, TextField, CheckboxField, useForm } from "../components/form-controls.tsx";
import { AlertBox } from "../components/alert-box.tsx";
import { PageHead } from "../components/page-head.tsx";
import { ProtectionControls, useProtectionChoices } from "../components/protection-controls.tsx";
import { listNetworkBlockers } from "../../../api/network-blockers.ts";
import { applyMasquerade, findPodBridge } from "../../../api/pod-network.ts";
import { isStoppedVm } from "../../core/stopped-vm.ts";

const keyOf = ({ metadata }: ClusterObject): string => `${metadata.namespace ?? ""}/${metadata.name}`;

export function ProtectPage(): ReactNode {
  const virtualMachines = useFeed<ClusterObject>("VirtualMachine");
  const { machines, feed } = useVms();
  const protectedKeys = new Set(
    machines.map(({ vm }) => `${vm.metadata.namespace ?? ""}/${virtualMachineNameOf(vm) ?? ""}`),
  );
  const unprotected = virtualMachines.objects
    .filter((each) => !protectedKeys.has(keyOf(each)))
    .toSorted((one, other) => (keyOf(one) < keyOf(other) ? -1 : 1));
  const sentence =
    virtualMachines.phase === "live" && unprotected.length === 0
      ? "There are no unprotected VMs."
      : "It gets a standby on a second node, which takes over when the first node fails.";
  return (
    <>
      <PageHead title="Protect a VM" description={sentence}>
        <PageLink to={{ tag: "create" }} className="pf-v6-c-button pf-m-secondary">
          Create a VM
        </PageLink>
      </PageHead>
      <FeedAlert feed={virtualMachines} kind="VirtualMachine" />
      {unprotected.length > 0 && feed.phase !== "loading" && <ProtectForm unprotected={unprotected} />}
    </>
  );
}

type Fields = ProtectionFields & {
  readonly machine: string;
  readonly name: string;
  readonly mayRestart: string;
  readonly staysStopped: string;
  readonly mayMasquerade: string;
  readonly maxPauseMs: string;
  readonly switchesBack: string;
};

/** A VM that is restarted does not pause, so the entered value is ignored. */
const findPause = ({ mayRestart, maxPauseMs }: Fields): string => (mayRestart === "" ? maxPauseMs : "");

function encodeLiveProtection(fields: Fields): { readonly liveProtection?: object } {
  const pause = findPause(fields);
  const liveProtection = {
    ...(pause === "" ? {} : { maxPauseMs: Number(pause) }),
    ...(fields.mayRestart === "" && fields.switchesBack !== "" ? { switchBack: true } : {}),
  };
  return Object.keys(liveProtection).length === 0 ? {} : { liveProtection };
}

const encodeRunState = ({ staysStopped }: Fields, isStopped: boolean): { readonly runState?: string } =>
  isStopped && staysStopped !== "" ? { runState: "Stopped" } : {};

function ProtectForm({ unprotected }: { readonly unprotected: readonly ClusterObject[] }): ReactNode {
  const choices = useProtectionChoices();
  const [{ machine: requested }] = useUrlState("machine");
  const keys = unprotected.map(keyOf);
  const form = useForm<Fields>(
    (entered) => {
      const machine = entered.machine ?? (requested || (keys[0] ?? ""));
      const chosen = unprotected.find((each) => keyOf(each) === machine);
      return {
        ...choices.getDefaults(entered, readObject(chosen, "spec", "template", "spec")),
        machine,
        name: machine.split("/")[1] ?? "",
        mayRestart: "",
        staysStopped: "",
        mayMasquerade: "",
        maxPauseMs: "",
        switchesBack: "yes",
      };
    },
    (values) => ({
      ...validateProtectionFields(values),
      machine: keys.includes(values.machine) ? undefined : "must exist and be unprotected",
      name: validateName(values.name),
      maxPauseMs: unlessEmpty(findPause(values), (text) => validateMaxPause(parseCount(text) ?? NaN)),
    }),
  );
  const { values } = form;
  const [namespace = "", virtualMachine = ""] = values.machine.split("/");
  const { name, mode } = values;
  const isStopped = unprotected.some((each) => keyOf(each) === values.machine && isStoppedVm(each));
  const chosen = unprotected.find((each) => keyOf(each) === values.machine);
  const hasPodBridge = findPodBridge(readObject(chosen, "spec", "template", "spec")) !== undefined;
  const allowMasquerade = hasPodBridge && values.mayMasquerade !== "";
  const desired = asProtectedVm(
    encodeProtection({
      namespace,
      name,
      virtualMachine,
      mode,
      mayRestart: values.mayRestart !== "",
      placement: encodePlacement(values),
      extraSpec: {
        ...encodeOptions(values),
        ...encodeRunState(values, isStopped),
        ...(allowMasquerade ? { allowMasquerade } : {}),
        ...encodeLiveProtection(values),
      },
    }),
  );
  const refusals = chosen === undefined ? [] : listRefusals(chosen, allowMasquerade);
  return (
    <DraftForm
      validate={form.validate}
      objects={[desired]}
      vmToCheck={desired}
      submitLabel={`Protect ${virtualMachine}`}
      refusal={refusals.length === 0 ? undefined : "This VM cannot be protected as it is."}
      redirectTo={{ tag: "machine", namespace, name }}
    >
      <div className="tw-form__pair">
        <SelectField label="Virtual machine" options={keys} {...form.bind("machine")} />
        <TextField label="ProtectedVM name" {...form.bind("name")} />
      </div>
      {refusals.map((message) => (
        <AlertBox key={message} tone="danger" title={toSentence(message)} />
      ))}
      {hasPodBridge && (
        <CheckboxField
          label="Change it to masquerade on the pod network while it is protected. Its guest OS has to get its address by DHCP."
          {...form.bind("mayMasquerade")}
        />
      )}
      <ProtectionControls form={form} />
      {isStopped && (
        <CheckboxField
          label="Leave it stopped. Otherwise protecting the VM starts it."
          {...form.bind("staysStopped")}
        />
      )}
      <RunningControls form={form} />
    </DraftForm>
  );
}

function RunningControls({ form }: { readonly form: Form<Fields> }): ReactNode {
  return (
    <>
      <CheckboxField
        label="Restart it once if it is running. Otherwise it is live-migrated to the second node and keeps its connections."
        {...form.bind("mayRestart")}
      />
      {form.values.mayRestart === "" && (
        <>
          <TextField
            label="Maximum migration pause"
            hint={`In milliseconds; ${MAX_PAUSE_MS_DEFAULT} if empty. A VM that dirties memory quickly needs more.`}
            {...form.bind("maxPauseMs")}
          />
          <CheckboxField
            label="Move it back afterwards, with a second short pause. Otherwise KubeVirt shows it as Paused."
            {...form.bind("switchesBack")}
          />
        </>
      )}
    </>
  );
}

/** Lists blockers right away, before the user fills in the rest of the form. Doctor reports mere limitations later. */
function listRefusals(virtualMachine: ClusterObject, allowMasquerade: boolean): readonly string[] {
  const template = readObject(virtualMachine, "spec", "template");
  const spec = applyMasquerade(readObject(template, "spec"), allowMasquerade);
  const networkBlockers = listNetworkBlockers(
    { spec, annotations: readObject(template, "metadata", "annotations"), virtualMachine },
    { namespace: "", findAttachment: () => undefined },
  );
  const refused = [
    ...listTemplateBlockers(template, undefined),
    ...listChangedBlockBlockers(virtualMachine, {}),
    ...networkBlockers,
  ].filter(({ severity }) => severity === "refused");
  return refused.map(({ message, remedy }) => `${message}: ${remedy}`);
}

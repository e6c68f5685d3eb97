/** The VMs in this site's vault, and their joint recovery, like `kubectl twinrun recovery list` and `recovery start --all`. */
import { type ReactNode, useState } from "react";
import { GROUP } from "../../../api/custom-resource.ts";
import type { VaultVm } from "../../../api/vault-vms.ts";
import { formatAgeOf } from "../../../lib/age.ts";
import { messageOf } from "../../../lib/failure.ts";
import type { Known } from "../../../lib/known.ts";
import { formatSize } from "../../../lib/size.ts";
import { summarizeRecoveryProgress } from "../../core/new-recovery.ts";
import { encodePlacement, type ProtectionFields, validateProtectionFields } from "../../core/protection-fields.ts";
import { toSentence } from "../../core/protection-summary.ts";
import {
  buildSiteRecoveryConfirmation,
  findRecoveredVm,
  planSiteRecovery,
  type SiteRecoveryRow,
} from "../../core/site-recovery.ts";
import { AlertBox } from "../components/alert-box.tsx";
import { Button } from "../components/button.tsx";
import { ConfirmButton } from "../components/confirm-button.tsx";
import { FeedAlert, NamespaceForm } from "../components/feed-alert.tsx";
import { SelectField, TextField, useForm } from "../components/form-controls.tsx";
import { classOfFeeds, PageHead } from "../components/page-head.tsx";
import { PlacementControls, useProtectionChoices } from "../components/protection-controls.tsx";
import { SelectionCell, type SelectRows, useSelection } from "../components/row-selection.tsx";
import { StateMark } from "../components/state-mark.tsx";
import { PageLink, useConsole, useMissingPermissions, useNow, useVms } from "../live.tsx";
import { asProtectedVm, createFormObject } from "../new-objects.ts";
import { useQuery } from "../use-query.ts";

export function VaultPage(): ReactNode {
  const { cluster, namespace } = useConsole();
  const { feed } = useVms();
  const { value, problem, refetch } = useQuery<Known<readonly VaultVm[]>>({ verb: "vault", cluster, namespace });
  const error = value?.tag === "unknown" ? value.why : problem;
  return (
    <div className={classOfFeeds(feed)}>
      <PageHead
        title="Recover a site"
        description="Start a lost site's VMs from this cluster's vault, in their start order."
      >
        <Button onPress={refetch}>Refresh</Button>
      </PageHead>
      <FeedAlert feed={feed} kind="ProtectedVM" />
      {error !== "" && <AlertBox tone="danger" title={toSentence(error)} />}
      {value === undefined && error === "" && <p>Loading</p>}
      {value?.tag === "known" && feed.liveAtMs !== 0 && <SiteRecovery vms={value.value} />}
    </div>
  );
}

/** Creates nothing unless every dry run passes, and stops at the first error, because later VMs may depend on earlier ones. */
async function createInOrder(cluster: string, rows: readonly SiteRecoveryRow[], closed: AbortSignal): Promise<void> {
  for (const isDry of [true, false]) {
    for (const { vm, object } of rows) {
      if (object !== undefined && !closed.aborted) {
        await createFormObject(cluster, asProtectedVm(object), isDry).catch((cause: unknown) => {
          const outcome = isDry ? "Nothing was created." : "It and the VMs after it were not created.";
          throw new Error(`${vm.guest}: ${toSentence(messageOf(cause))} ${outcome}`, { cause });
        });
      }
    }
  }
}

const keyOf = ({ vm }: SiteRecoveryRow): string => `${vm.site} ${vm.guest} ${vm.uid}`;

function SiteRecovery({ vms }: { readonly vms: readonly VaultVm[] }): ReactNode {
  const { cluster } = useConsole();
  const { feed } = useVms();
  const choices = useProtectionChoices();
  const sites = [...new Set(vms.map(({ site }) => site))].sort();
  const [site = sites[0], setSite] = useState<string>();
  const [selection, select] = useSelection();
  const form = useForm<ProtectionFields & { readonly reason: string }>(
    (entered) => ({ ...choices.getDefaults(entered), place: "any", reason: "" }),
    (values) => ({ ...validateProtectionFields(values), reason: values.reason === "" ? "is required" : undefined }),
  );
  const request = { reason: form.values.reason, placement: encodePlacement(form.values) };
  const rows = planSiteRecovery(
    vms.filter((vm) => vm.site === site),
    feed.objects,
    request,
  );
  const available = rows.filter(({ object }) => object !== undefined);
  const selected = available.filter((row) => selection.has(keyOf(row)));
  const missing = useMissingPermissions(
    selected.map(({ vm: { namespace } }) => ({ group: GROUP, resource: "protectedvms", verb: "create", namespace })),
  );
  return site === undefined ? (
    <p>The vault has no VMs that you may recover.</p>
  ) : (
    <>
      <div className="tw-inline">
        <SelectField label="Lost site" options={sites} value={site} onChange={setSite} />
        {rows.some(({ vm }) => vm.namespace === undefined) && <NamespaceForm />}
      </div>
      <table className="tw-table tw-table--dense">
        <thead>
          <tr>
            <SelectionCell
              label="Select all"
              keys={available.map(keyOf)}
              selectedCount={selected.length}
              onSelect={select}
            />
            <th scope="col">Name</th>
            <th scope="col" className="tw-table__wide">
              Start order
            </th>
            <th scope="col">Latest point</th>
            <th scope="col" className="tw-table__wide">
              Size
            </th>
            <th scope="col">State</th>{" "}
          </tr>
        </thead>
        <tbody>
          {rows.map((row) => (
            <VaultRow key={keyOf(row)} row={row} isSelected={selected.includes(row)} onSelect={select} />
          ))}
        </tbody>
      </table>
      <div className="tw-form">
        <TextField label="Reason" hint="The vault records it, with your name." {...form.bind("reason")} />
        <PlacementControls form={form} />
        <div className="tw-form__actions">
          <ConfirmButton
            label="Recover the selected VMs"
            confirmLabel="Recover"
            variant="danger"
            isDangerous
            confirmation={buildSiteRecoveryConfirmation(selected)}
            disabledReason={selected.length === 0 ? "Select at least one VM." : missing.find(Boolean)}
            validate={form.validate}
            onConfirm={(closed) => createInOrder(cluster, selected, closed)}
          />
        </div>
      </div>
    </>
  );
}

type VaultRowProps = { readonly row: SiteRecoveryRow; readonly isSelected: boolean; readonly onSelect: SelectRows };

function VaultRow({ row, isSelected, onSelect }: VaultRowProps): ReactNode {
  const nowMs = useNow();
  const { guest, mode, start, point, bytes } = row.vm;
  return (
    <tr>
      <SelectionCell
        label={`Select ${guest}`}
        keys={row.object === undefined ? [] : [keyOf(row)]}
        selectedCount={Number(isSelected)}
        onSelect={onSelect}
      />
      <th scope="row">
        {guest}
        <small>{mode}</small>
      </th>
      <td className="tw-table__wide">{start.order}</td>
      <td title={point?.at}>{point === undefined ? "—" : `${formatAgeOf(point.at, nowMs)} ago`}</td>
      <td className="tw-table__wide">{formatSize(bytes)}</td>
      <td className="tw-table__text">
        <RecoveryState row={row} />
      </td>
    </tr>
  );
}

function RecoveryState({ row: { vm, skipped } }: { readonly row: SiteRecoveryRow }): ReactNode {
  const recovered = findRecoveredVm(vm, useVms().feed.objects);
  if (recovered === undefined) {
    return (
      <>
        {skipped === undefined ? "Ready to recover" : <span className="tw-warning">{toSentence(skipped)}</span>}
        <small>
          <PageLink to={{ tag: "recover" }} query={{ guest: vm.guest, uid: vm.uid }}>
            Test or recover it separately
          </PageLink>
        </small>
      </>
    );
  }
  const { tone, word, sentence } = summarizeRecoveryProgress(recovered);
  const { name, namespace = "" } = recovered.metadata;
  return (
    <div className="tw-table__state">
      <StateMark tone={tone} />
      <span>
        <PageLink to={{ tag: "machine", namespace, name }}>{word}</PageLink>
        <small>{sentence}</small>
      </span>
    </div>
  );
}

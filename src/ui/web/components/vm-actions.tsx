/** The actions on VMs: in the header of a VM's page, in a row of the list, and for the selected rows. */
import type { ReactNode } from "react";
import type { ProtectedVmView } from "../../../cluster/core/objects/vm-views.ts";
import { PageLink, useConsole } from "../live.tsx";
import {
  BULK_OPERATIONS,
  findLongerPause,
  findPrimaryOperation,
  listMoreOperations,
  listPowerOperations,
  listRowOperations,
  type Operation,
} from "../vm-operations.ts";
import { ActionMenu } from "./action-menu.tsx";
import { BulkButton } from "./bulk-button.tsx";
import { Button } from "./button.tsx";
import { OperationButton, type SentOperation } from "./operation-button.tsx";

const PAGE_LABELS = {
  screen: "Open VNC console",
  serial: "Open serial console",
  change: "Change hardware",
  points: "Snapshots and recovery points",
  check: "Run checks",
  export: "Export",
  yaml: "Show YAML",
} as const;

type VmActionsProps = { readonly vm: ProtectedVmView; readonly onSent: (sent: SentOperation) => void };
type MenuProps = VmActionsProps & { readonly close: () => void };

/** Links come first, and destructive operations last, each in their own group. */
function MenuItems({
  vm,
  pages,
  operations,
  close,
  onSent,
}: MenuProps & {
  readonly pages: readonly (keyof typeof PAGE_LABELS)[];
  readonly operations: readonly Operation[];
}): ReactNode {
  const { name, namespace = "" } = vm.metadata;
  const finish = (sent: SentOperation): void => {
    close();
    onSent(sent);
  };
  return (
    <>
      <div>
        {pages.map((tag) => (
          <PageLink key={tag} to={{ tag, namespace, name }} className="pf-v6-c-button pf-m-link">
            {PAGE_LABELS[tag]}
          </PageLink>
        ))}
      </div>
      {[false, true].map((isDangerous) => (
        <div key={String(isDangerous)}>
          {operations
            .filter((each) => each.isDangerous === isDangerous)
            .map((operation) => (
              <OperationButton key={operation.label} operation={operation} vm={vm} variant="link" onSent={finish} />
            ))}
        </div>
      ))}
    </>
  );
}

export function VmActions({ vm, onSent }: VmActionsProps): ReactNode {
  const { cluster } = useConsole();
  const { name, namespace = "" } = vm.metadata;
  const first = findPrimaryOperation(cluster, vm);
  const longerPause = findLongerPause(cluster, vm);
  const power = listPowerOperations(cluster, vm);
  return (
    <div className="tw-head__actions">
      {longerPause !== undefined && <OperationButton operation={longerPause} vm={vm} onSent={onSent} />}
      {first !== undefined && <OperationButton operation={first} vm={vm} onSent={onSent} />}
      <PageLink to={{ tag: "screen", namespace, name }} className="pf-v6-c-button pf-m-primary">
        {PAGE_LABELS.screen}
      </PageLink>
      {power.length > 0 && (
        <ActionMenu label="Power">
          {(close) => <MenuItems vm={vm} pages={[]} operations={power} close={close} onSent={onSent} />}
        </ActionMenu>
      )}
      <ActionMenu label="More">
        {(close) => (
          <MenuItems
            vm={vm}
            pages={["serial", "change", "points", "check", "export", "yaml"]}
            operations={listMoreOperations(cluster, vm)}
            close={close}
            onSent={onSent}
          />
        )}
      </ActionMenu>
    </div>
  );
}

export function RowActions(props: MenuProps): ReactNode {
  const { cluster } = useConsole();
  return (
    <MenuItems {...props} pages={["screen", "change", "points"]} operations={listRowOperations(cluster, props.vm)} />
  );
}

type BulkActionsProps = {
  readonly vms: readonly ProtectedVmView[];
  readonly onSent: (sent: readonly SentOperation[]) => void;
  readonly onClear: () => void;
};

export function BulkActions({ vms, onSent, onClear }: BulkActionsProps): ReactNode {
  const { cluster } = useConsole();
  const orderOf = ({ spec }: ProtectedVmView): number => spec?.start?.order ?? 0;
  const ordered = vms.toSorted((one, other) => orderOf(one) - orderOf(other));
  return (
    <div className="tw-bulk" role="group" aria-label="Bulk actions">
      <b>{vms.length} selected</b>
      {BULK_OPERATIONS.map(({ label, explanation, build }) => (
        <BulkButton
          key={label}
          label={label}
          explanation={explanation}
          vms={ordered}
          build={(vm) => build(cluster, vm)}
          onSent={onSent}
        />
      ))}
      <Button variant="link" onPress={onClear}>
        Clear selection
      </Button>
    </div>
  );
}

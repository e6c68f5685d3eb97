/** A VM's snapshots: take, restore and delete, like `kubectl twinrun snapshot` and `restore`. */
import { type ReactNode, useState } from "react";
import type { ProtectedVmView } from "../../../cluster/core/objects/vm-views.ts";
import { formatAgeOf } from "../../../lib/age.ts";
import type { Column } from "../../../lib/table.ts";
import { listSnapshots } from "../../core/snapshot-changes.ts";
import { useConsole, useNow } from "../live.tsx";
import { restoreOperation, snapshotDeletionOperation, snapshotOperation } from "../vm-operations.ts";
import { ColumnTable } from "./column-table.tsx";
import { TextField } from "./form-controls.tsx";
import { OperationButton, type SentOperation } from "./operation-button.tsx";

type SnapshotListProps = { readonly vm: ProtectedVmView; readonly onSent: (sent: SentOperation) => void };

export function SnapshotList({ vm, onSent }: SnapshotListProps): ReactNode {
  const { cluster } = useConsole();
  const nowMs = useNow();
  const [typed, setTyped] = useState("");
  const snapshots = listSnapshots(vm).toSorted((one, other) => other.point - one.point);
  const columns: readonly Column<(typeof snapshots)[number]>[] = [
    { header: "NAME", cell: ({ name }) => name },
    { header: "TIME", cell: ({ at }) => at },
    { header: "AGE", cell: ({ at }) => formatAgeOf(at, nowMs) },
    {
      header: "KIND",
      cell: ({ kind, damaged }) => (damaged === true ? "Damaged" : kind),
      color: ({ damaged }) => (damaged === true ? "bad" : undefined),
    },
  ];
  return (
    <section className="tw-section" aria-labelledby="snapshots">
      <h2 id="snapshots">Snapshots</h2>
      <p>A snapshot is a named recovery point that the vault retains until you delete it.</p>
      <div className="tw-inline">
        <TextField label="Snapshot name (optional)" value={typed} onChange={setTyped} />
        <OperationButton
          operation={snapshotOperation(cluster, vm, typed.trim() || undefined)}
          vm={vm}
          variant="primary"
          onSent={(sent) => {
            setTyped("");
            onSent(sent);
          }}
        />
      </div>
      {snapshots.length > 0 && (
        <ColumnTable
          label="Snapshot table"
          columns={columns}
          rows={snapshots}
          renderActions={({ name }) =>
            [restoreOperation(cluster, vm, name), snapshotDeletionOperation(cluster, vm, name)].map((operation) => (
              <OperationButton key={operation.label} operation={operation} vm={vm} variant="link" onSent={onSent} />
            ))
          }
        />
      )}
    </section>
  );
}

/** The copies of a VM's data: what its replicas contain, and its retired volumes, as in `kubectl twinrun retired`. */
import type { ReactNode } from "react";
import { listRetired } from "../../../cluster/core/objects/retired-views.ts";
import type { ProtectedVmView } from "../../../cluster/core/objects/vm-views.ts";
import { CONTENT_COLUMN, listReplicaViews, type ReplicaView } from "../../core/content-text.ts";
import type { Column } from "../../../lib/table.ts";
import { listRetiredColumns } from "../../core/retired-table.ts";
import { PageLink, useConsole } from "../live.tsx";
import { releaseOperation } from "../vm-operations.ts";
import { ColumnTable } from "./column-table.tsx";
import { OperationButton, type SentOperation } from "./operation-button.tsx";

const COLUMNS: readonly Column<ReplicaView>[] = [{ header: "NODE", cell: ({ node }) => node }, CONTENT_COLUMN];

export function ReplicaContents({ vm }: { readonly vm: ProtectedVmView }): ReactNode {
  const replicas = listReplicaViews(vm);
  return replicas.length === 0 ? null : (
    <section className="tw-section" aria-labelledby="replica-content">
      <h2 id="replica-content">Replica content</h2>
      <ColumnTable label="Replica content table" columns={COLUMNS} rows={replicas} />
    </section>
  );
}

type RetiredListProps = {
  readonly vm: ProtectedVmView;
  readonly nowMs: number;
  readonly onSent: (sent: SentOperation) => void;
};

export function RetiredList({ vm, nowMs, onSent }: RetiredListProps): ReactNode {
  const { cluster } = useConsole();
  const { name, namespace = "" } = vm.metadata;
  const volumes = listRetired(vm);
  return volumes.length === 0 ? null : (
    <section className="tw-section" aria-labelledby="retired">
      <h2 id="retired">Retired volumes</h2>
      <p>
        No replica uses these volumes. Replaced ones are deleted once the new standby is in sync; the others stay until
        you release them.
      </p>
      <ColumnTable
        label="Retired volume table"
        columns={listRetiredColumns(nowMs)}
        rows={volumes}
        renderActions={({ claim }) => (
          <>
            <PageLink
              to={{ tag: "export", namespace, name }}
              query={{ retired: claim }}
              className="pf-v6-c-button pf-m-link"
              aria-label={`Export ${claim}`}
            >
              Export
            </PageLink>
            <OperationButton operation={releaseOperation(cluster, vm, claim)} vm={vm} variant="link" onSent={onSent} />
          </>
        )}
      />
    </section>
  );
}

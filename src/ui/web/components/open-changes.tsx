/**
 * Alerts for unfinished hardware changes. These VMs have no ProtectedVM, and would otherwise silently vanish from the list.
 */
import type { ReactNode } from "react";
import type { ObjectHead } from "../../../cluster/core/objects/object-views.ts";
import { findChangeTask } from "../../api/change-task.ts";
import { PageLink, useFeed } from "../live.tsx";
import { AlertBox } from "./alert-box.tsx";

export function OpenChanges(): ReactNode {
  const { objects } = useFeed<ObjectHead>("ChangingMachine");
  return objects.map((machine) => {
    const { name, namespace = "" } = machine.metadata;
    const task = findChangeTask(machine);
    return (
      task !== undefined && (
        <AlertBox
          key={`${namespace}/${name}`}
          tone="warning"
          title={`${namespace}/${name} is being changed, and has no protection until that is finished.`}
        >
          <PageLink to={{ tag: "change", namespace, name: task.protection.name }}>Continue changing {name}</PageLink>
        </AlertBox>
      )
    );
  });
}

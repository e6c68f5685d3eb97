import type { ReactNode } from "react";
import type { ConsoleObject } from "../../api/console-protocol.ts";
import { PageLink, useFeed } from "../live.tsx";
import { PairGlyph } from "./pair-glyph.tsx";

/** The first steps in a cluster without protected VMs. */
export function NoVms(): ReactNode {
  const { objects } = useFeed<ConsoleObject>("VirtualMachine");
  return (
    <div className="tw-empty">
      <PairGlyph tone="off" />
      <h1>No virtual machine is protected yet</h1>
      <p>
        A protected VM has a standby on a second node, a few milliseconds behind. When its node fails, the standby takes
        over.
        {objects.length > 0 && ` Virtual machines in this cluster: ${objects.length}.`}
      </p>
      <PageLink to={{ tag: "protect" }} className="pf-v6-c-button pf-m-primary">
        Protect a VM
      </PageLink>
      <p className="tw-inline">
        <PageLink to={{ tag: "import" }}>Import a VM</PageLink>
        <PageLink to={{ tag: "create" }}>Create a VM</PageLink>
        <PageLink to={{ tag: "doctor" }}>Check the cluster</PageLink>
      </p>
    </div>
  );
}

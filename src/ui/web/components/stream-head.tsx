import { type ReactNode, useState } from "react";
import { toSentence } from "../../core/protection-summary.ts";
import { PageLink, useVm } from "../live.tsx";
import type { StreamState } from "../guest-stream.ts";
import type { VmAddress } from "../route.ts";
import { Button } from "./button.tsx";

type StreamHeadProps = {
  readonly title: string;
  readonly namespace: string;
  readonly name: string;
  readonly state: StreamState;
  readonly onConnect: (takesOver: boolean) => void;
  readonly children?: ReactNode;
};

/**
 * Reports the VM's new node if it moved while the page was open. A node that loses power can drop the connection
 * without a close frame that reports the move.
 */
function useObservedMove(address: VmAddress): string | undefined {
  const { machine, feed } = useVm(address);
  const node = feed.phase === "live" ? machine?.vm.status?.primary?.node : undefined;
  const [nodes, setNodes] = useState<readonly string[]>([]);
  if (node !== undefined && !nodes.includes(node)) {
    setNodes([...nodes, node]);
  }
  return node !== undefined && nodes.length > 1 ? `the VM now runs on ${node}` : undefined;
}

function formatState({ message, isReconnected, move }: StreamState, observedMove: string | undefined): string {
  if (isReconnected !== true) {
    return message;
  }
  const update = move ?? observedMove;
  return update === undefined ? "Reconnected" : `${update}; reconnected`;
}

/** The header of the VNC and serial console pages. */
export function StreamHead({ title, namespace, name, state, onConnect, children }: StreamHeadProps): ReactNode {
  const observedMove = useObservedMove({ namespace, name });
  return (
    <>
      <nav aria-label="Breadcrumb" className="tw-crumbs">
        <PageLink to={{ tag: "machines" }}>Virtual machines</PageLink> <span aria-hidden="true">›</span>{" "}
        <PageLink to={{ tag: "machine", namespace, name }}>{name}</PageLink>
      </nav>
      <header className="tw-head">
        <div>
          <h1>{title}</h1>
          <p className="tw-head__sentence" role="status">
            {toSentence(formatState(state, observedMove))}
          </p>
        </div>
        <div className="tw-head__actions">
          {state.phase === "ended" && (
            <Button
              variant="primary"
              onPress={() => {
                onConnect(state.isTaken);
              }}
            >
              {state.isTaken ? "Take it over" : "Reconnect"}
            </Button>
          )}
          {children}
        </div>
      </header>
    </>
  );
}

import { type ReactNode, useState } from "react";
import { toSentence } from "../../core/protection-summary.ts";
import { PageLink, useMachine } from "../live.tsx";
import { type StreamState } from "../guest-stream.ts";
import { type MachineAddress } from "../route.ts";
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
 * Where the guest runs, once it has changed its node while the page was open. A node that loses power may take the connection with
 * it, and then no goodbye tells of the move.
 */
function useSeenMove(address: MachineAddress): string | undefined {
  const { machine, feed } = useMachine(address);
  const node = feed.phase === "live" ? machine?.vm.status?.primary?.node : undefined;
  const [nodes, setNodes] = useState<readonly string[]>([]);
  if (node !== undefined && !nodes.includes(node)) {
    setNodes([...nodes, node]);
  }
  return node !== undefined && nodes.length > 1 ? `the guest runs on ${node} now` : undefined;
}

function sayState({ says, isAgain, move }: StreamState, seenMove: string | undefined): string {
  if (isAgain !== true) {
    return says;
  }
  const news = move ?? seenMove;
  return news === undefined ? "Connected again" : `${news}; connected again`;
}

/** The head of a page with a screen or a serial line. */
export function StreamHead({ title, namespace, name, state, onConnect, children }: StreamHeadProps): ReactNode {
  const seenMove = useSeenMove({ namespace, name });
  return (
    <>
      <nav aria-label="Where this is" className="tw-crumbs">
        <PageLink to={{ tag: "machines" }}>Virtual machines</PageLink> <span aria-hidden="true">›</span>{" "}
        <PageLink to={{ tag: "machine", namespace, name }}>{name}</PageLink>
      </nav>
      <header className="tw-head">
        <div>
          <h1>{title}</h1>
          <p className="tw-head__sentence" role="status">
            {toSentence(sayState(state, seenMove))}
          </p>
        </div>
        <div className="tw-head__do">
          {state.phase === "ended" && (
            <Button
              look="primary"
              onPress={() => {
                onConnect(state.isTaken);
              }}
            >
              {state.isTaken ? "Take it over" : "Connect again"}
            </Button>
          )}
          {children}
        </div>
      </header>
    </>
  );
}

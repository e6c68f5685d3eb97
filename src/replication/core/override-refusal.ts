/** An override for a replica that cannot boot is refused before it changes the quorum's record. */
import type { EngineContent } from "./engine-content.ts";

/** Undefined if the content is Consistent or unknown. `name` is how the message refers to the replica. */
export function describeUnbootable(
  name: string,
  content: Pick<EngineContent, "state" | "time"> | undefined,
): string | undefined {
  return content === undefined || content.state === "Consistent"
    ? undefined
    : `${name} is ${content.state}${content.time === undefined ? "" : ` since ${content.time}`}`;
}

export function findOverrideRefusal(content: EngineContent | undefined, peer: string): string | undefined {
  const cause = describeUnbootable("this replica", content);
  return cause === undefined
    ? undefined
    : `${cause}, so the VM cannot boot from it: select the replica on ${peer} (may be stale), if that is Consistent`;
}

/** What a replica's volumes contain, as its engine reports it. api/replica-content.ts has the schema, which engines do not load. */
import type { Generation } from "./generation.ts";
import type { PrimarySerial } from "./provenance.ts";

type ContentState = "Empty" | "Inconsistent" | "Consistent";

export type EngineContent = {
  readonly state: ContentState;
  readonly time?: string | undefined;
  readonly message?: string | undefined;
  readonly isCleanStop?: boolean | undefined;
  readonly hasAllCommits?: boolean | undefined;
  readonly isDisputed?: boolean | undefined;
  readonly isChecked?: boolean | undefined;
  readonly generation?: Generation | undefined;
  readonly serial?: PrimarySerial | undefined;
  readonly volumes: { readonly name: string; readonly id?: string | undefined; readonly state: ContentState }[];
};

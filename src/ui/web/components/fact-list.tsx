import type { ReactNode } from "react";

/** A description list of names and values. Entries without a value are omitted. */
export function FactList({
  facts,
}: {
  readonly facts: readonly (readonly [name: string, value: string | undefined])[];
}): ReactNode {
  const known = facts.filter(([, value]) => value !== undefined);
  return known.length === 0 ? null : (
    <dl className="tw-facts">
      {known.map(([name, value]) => (
        <div key={name}>
          <dt>{name}</dt>
          <dd>{value}</dd>
        </div>
      ))}
    </dl>
  );
}

import type { ReactNode } from "react";

/** A description list of names and values. Entries without a value are omitted. */
export function DescriptionList({
  items,
}: {
  readonly items: readonly (readonly [name: string, value: string | undefined])[];
}): ReactNode {
  const known = items.filter(([, value]) => value !== undefined);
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

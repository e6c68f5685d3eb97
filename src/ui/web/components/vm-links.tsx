import type { ReactNode } from "react";
import { PageLink } from "../live.tsx";
import { LazyDetails } from "./lazy-details.tsx";

const EXPANDED_MAX = 8;

/** `keys` are NAMESPACE/NAME. */
export function VmLinks({ label, keys }: { readonly label: string; readonly keys: readonly string[] }): ReactNode {
  if (keys.length > EXPANDED_MAX) {
    return (
      <LazyDetails label={`${label} ${keys.length.toLocaleString("en")} VMs`}>
        <p>
          <Links keys={keys} />
        </p>
      </LazyDetails>
    );
  }
  return keys.length === 0 ? null : (
    <p>
      {label} <Links keys={keys} />.
    </p>
  );
}

function Links({ keys }: { readonly keys: readonly string[] }): ReactNode {
  return keys.map((key, index) => {
    const [namespace = "", name = ""] = key.split("/");
    return (
      <span key={key}>
        {index > 0 && ", "}
        <PageLink to={{ tag: "machine", namespace, name }}>{key}</PageLink>
      </span>
    );
  });
}

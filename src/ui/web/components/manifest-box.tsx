/** A YAML viewer with a copy button, for kubectl apply or Git. */
import { type ReactNode, useState } from "react";
import { stringify } from "yaml";
import { KUBE_SCALARS } from "../../../platform/kube/yaml-documents.ts";
import { Button } from "./button.tsx";

export function ManifestBox({
  label,
  objects,
}: {
  readonly label: string;
  readonly objects: readonly object[];
}): ReactNode {
  const [result, setResult] = useState("");
  const text = objects
    .map((object) => stringify(object, { aliasDuplicateObjects: false, version: "1.1", compat: KUBE_SCALARS }))
    .join("---\n");
  return (
    <div className="tw-manifest">
      <div className="tw-head__actions">
        <Button
          onPress={() => {
            navigator.clipboard.writeText(text).then(
              () => {
                setResult("Copied");
              },
              () => {
                setResult("The browser did not allow it; select the text and copy it.");
              },
            );
          }}
        >
          Copy
        </Button>
        <span role="status">{result}</span>
      </div>
      <pre className="tw-yaml" tabIndex={0} role="group" aria-label={label}>
        {text}
      </pre>
    </div>
  );
}

export function CollapsibleManifest({ label, objects }: Parameters<typeof ManifestBox>[0]): ReactNode {
  return (
    <details className="tw-fold">
      <summary>{label}</summary>
      <ManifestBox label={label} objects={objects} />
    </details>
  );
}

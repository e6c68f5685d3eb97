/** The button for `kubectl twinrun support-bundle`: saves a support bundle of the cluster, with all of its VMs or one. */
import { type ReactNode, useState } from "react";
import { BUNDLE_LINES_MAX } from "../../api/console-protocol.ts";
import type { SupportBundle } from "../../api/support-bundle.ts";
import { validateCount } from "../../core/form-fields.ts";
import { listTarParts } from "../../../transfer/core/tar-writer.ts";
import { useConsole } from "../live.tsx";
import type { VmAddress } from "../route.ts";
import { saveFile } from "../save-file.ts";
import { call } from "../api-client.ts";
import { ConfirmButton } from "./confirm-button.tsx";
import { SelectField, TextField } from "./form-controls.tsx";

const CONFIRMATION = {
  asks: "Save a support bundle with objects, events and logs?",
  explains: [
    "Secrets are never read. Passwords, tokens, keys, cloud-init data and the environment of containers are removed from everything else.",
    "Review the archive anyway before you send it.",
  ],
};

const PERIODS = [
  ["", "All available"],
  ["3600", "The last hour"],
  ["86400", "The last day"],
] as const;

export function BundleButton({ of }: { readonly of: VmAddress | undefined }): ReactNode {
  const {
    cluster,
    clusters: { systemNamespace },
    namespace,
  } = useConsole();
  const [seconds, setSeconds] = useState("");
  const [lines, setLines] = useState(String(BUNDLE_LINES_MAX));
  const [isCollecting, setCollecting] = useState(false);
  const save = async (closed: AbortSignal): Promise<void> => {
    const error = validateCount(lines.trim(), 1, BUNDLE_LINES_MAX);
    if (error !== undefined) {
      throw new Error(`the number of lines ${error}`);
    }
    const tailLines = Number(lines);
    const sinceSeconds = seconds === "" ? undefined : Number(seconds);
    const request = { verb: "bundle", cluster, systemNamespace, namespace, ...of, sinceSeconds, tailLines } as const;
    setCollecting(true);
    const { name, madeAtMs, files } = await call<SupportBundle>(request, closed).finally(() => {
      setCollecting(false);
    });
    saveFile(`${name}.tar`, new Blob([...listTarParts(files, madeAtMs)] as BlobPart[], { type: "application/x-tar" }));
  };
  return (
    <ConfirmButton label="Support bundle" confirmLabel="Save" confirmation={CONFIRMATION} onConfirm={save}>
      <SelectField label="Logs" options={PERIODS} value={seconds} onChange={setSeconds} />
      <TextField
        label="Lines per container"
        hint="The most recent lines are included."
        value={lines}
        onChange={setLines}
      />
      <p role="status">{isCollecting && "Collecting. This may take a few minutes."}</p>
    </ConfirmButton>
  );
}

/** The button that issues credentials for another site. The key is saved as a file and never shown. */
import { type ReactNode, useState } from "react";
import {
  EXPORTED_SECRET_NAME,
  CREDENTIALS_TIMEOUT_HINT,
  CREDENTIALS_PENDING_MESSAGE,
  listCredentialsAdvice,
  SITE_NAME,
  SITE_NAME_RULE,
} from "../../../api/site-credentials.ts";
import { validateName } from "../../core/form-fields.ts";
import { toSentence } from "../../core/protection-summary.ts";
import { useConsole, useMissingPermission } from "../live.tsx";
import { saveFile } from "../save-file.ts";
import { call } from "../api-client.ts";
import { ConfirmButton } from "./confirm-button.tsx";
import { TextField } from "./form-controls.tsx";

const POLL_INTERVAL_MS = 2_000;
const TIMEOUT_MS = 90_000;

type SecretRequest = {
  readonly cluster: string;
  readonly systemNamespace: string;
  readonly site: string;
  readonly secretName: string;
};

async function waitForManifest(request: SecretRequest, closed: AbortSignal): Promise<string> {
  for (const untilMs = Date.now() + TIMEOUT_MS; Date.now() < untilMs;) {
    const { manifest } = await call<{ readonly manifest?: string }>({ verb: "credentials", ...request }, closed);
    if (manifest !== undefined) {
      return manifest;
    }
    await new Promise((resolve) => setTimeout(resolve, POLL_INTERVAL_MS));
  }
  throw new Error(CREDENTIALS_TIMEOUT_HINT);
}

export function SiteCredentials(): ReactNode {
  const {
    cluster,
    clusters: { systemNamespace },
  } = useConsole();
  const [typed, setTyped] = useState("");
  const [typedName, setTypedName] = useState(EXPORTED_SECRET_NAME);
  const [isWaiting, setWaiting] = useState(false);
  const secrets = { group: "", resource: "secrets", namespace: systemNamespace };
  const missingCreate = useMissingPermission({ ...secrets, verb: "create" });
  const missingGet = useMissingPermission({ ...secrets, verb: "get" });
  const disabledReason = missingCreate ?? missingGet;
  const site = typed.trim();
  const save = async (closed: AbortSignal): Promise<void> => {
    if (!SITE_NAME.test(site)) {
      throw new Error(`the name of the site must have only ${SITE_NAME_RULE}`);
    }
    const secretName = typedName.trim();
    const error = validateName(secretName);
    if (error !== undefined) {
      throw new Error(`the name of the Secret ${error}`);
    }
    setWaiting(true);
    try {
      const manifest = await waitForManifest({ cluster, systemNamespace, site, secretName }, closed);
      saveFile(`${site}.yaml`, new Blob([manifest], { type: "application/yaml" }));
    } finally {
      setWaiting(false);
    }
  };
  const confirmation = {
    asks: "Save the Secret that lets another site send recovery points to this vault?",
    explains: listCredentialsAdvice(SITE_NAME.test(site) ? site : "SITE"),
  };
  return (
    <ConfirmButton
      label="Credentials for a site"
      confirmLabel="Save"
      confirmation={confirmation}
      disabledReason={disabledReason}
      onConfirm={save}
    >
      <TextField label="Name of the other site" value={typed} onChange={setTyped} />
      <TextField label="Name of the Secret there" value={typedName} onChange={setTypedName} />
      <p role="status">{isWaiting && toSentence(CREDENTIALS_PENDING_MESSAGE)}</p>
    </ConfirmButton>
  );
}

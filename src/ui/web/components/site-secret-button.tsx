/** The button for `kubectl twinrun recovery credentials`. The key is saved as a file and never shown. */
import { type ReactNode, useState } from "react";
import {
  CARRIED_SECRET_NAME,
  CREDENTIALS_STAY_EMPTY,
  CREDENTIALS_WAIT,
  listCredentialsAdvice,
  SITE_NAME,
  SITE_NAME_RULE,
} from "../../../api/site-credentials.ts";
import { validateName } from "../../core/form-fields.ts";
import { toSentence } from "../../core/protection-summary.ts";
import { useConsole, useMissingRight } from "../live.tsx";
import { saveFile } from "../save-file.ts";
import { call } from "../api-client.ts";
import { ConfirmButton } from "./confirm-button.tsx";
import { TextField } from "./form-controls.tsx";

const LOOK_EVERY_MS = 2_000;
const PATIENCE_MS = 90_000;

type Order = {
  readonly cluster: string;
  readonly systemNamespace: string;
  readonly site: string;
  readonly secretName: string;
};

async function waitForManifest(order: Order, closed: AbortSignal): Promise<string> {
  for (const untilMs = Date.now() + PATIENCE_MS; Date.now() < untilMs;) {
    const { manifest } = await call<{ readonly manifest?: string }>({ verb: "credentials", ...order }, closed);
    if (manifest !== undefined) {
      return manifest;
    }
    await new Promise((resolve) => setTimeout(resolve, LOOK_EVERY_MS));
  }
  throw new Error(CREDENTIALS_STAY_EMPTY);
}

export function SiteCredentials(): ReactNode {
  const {
    cluster,
    clusters: { systemNamespace },
  } = useConsole();
  const [typed, setTyped] = useState("");
  const [typedName, setTypedName] = useState(CARRIED_SECRET_NAME);
  const [isWaiting, setWaiting] = useState(false);
  const secrets = { group: "", resource: "secrets", namespace: systemNamespace };
  const lacksCreate = useMissingRight({ ...secrets, verb: "create" });
  const lacksGet = useMissingRight({ ...secrets, verb: "get" });
  const refused = lacksCreate ?? lacksGet;
  const site = typed.trim();
  const save = async (closed: AbortSignal): Promise<void> => {
    if (!SITE_NAME.test(site)) {
      throw new Error(`the name of the site must have only ${SITE_NAME_RULE}`);
    }
    const secretName = typedName.trim();
    const trouble = validateName(secretName);
    if (trouble !== undefined) {
      throw new Error(`the name of the Secret ${trouble}`);
    }
    setWaiting(true);
    try {
      const manifest = await waitForManifest({ cluster, systemNamespace, site, secretName }, closed);
      saveFile(`${site}.yaml`, new Blob([manifest], { type: "application/yaml" }));
    } finally {
      setWaiting(false);
    }
  };
  const question = {
    asks: "Save the Secret that lets another site send recovery points to this vault?",
    explains: listCredentialsAdvice(SITE_NAME.test(site) ? site : "SITE"),
  };
  return (
    <ConfirmButton label="Credentials for a site" verb="Save" question={question} refused={refused} onConfirm={save}>
      <TextField says="Name of the other site" value={typed} onChange={setTyped} />
      <TextField says="Name of the Secret there" value={typedName} onChange={setTypedName} />
      <p role="status">{isWaiting && toSentence(CREDENTIALS_WAIT)}</p>
    </ConfirmButton>
  );
}

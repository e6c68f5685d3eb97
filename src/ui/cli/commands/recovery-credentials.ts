/** `recovery credentials`: the Secret with which another site sends its recovery points to the vault of this cluster. */
import {
  EXPORTED_SECRET_NAME,
  CREDENTIALS_TIMEOUT_HINT,
  CREDENTIALS_PENDING_MESSAGE,
  listCredentialsAdvice,
  SITE_NAME,
  SITE_NAME_RULE,
} from "../../../api/site-credentials.ts";
import { findCredentials, requestSiteCredentials } from "../../doctor/site-secret.ts";
import { encodeOutput } from "../../../platform/kube/object-text.ts";
import { waitUntil } from "../shell/follow.ts";
import type { Session } from "../shell/session.ts";
import { CLI_FIELD_MANAGER } from "./run-changes.ts";
import { usageError } from "../../../lib/cli-failure.ts";

/** Prints a Secret for the other site, with credentials issued by this cluster's operator. */
export async function printSiteCredentials(session: Session): Promise<number> {
  const { invocation, terminal } = session;
  const site = invocation.texts.get("site") ?? "";
  if (!SITE_NAME.test(site)) {
    throw usageError(
      `recovery credentials needs --site NAME, a name for the other site: ${SITE_NAME_RULE}; found "${site}"`,
    );
  }
  await requestSiteCredentials(session, site, CLI_FIELD_MANAGER);
  let manifest: object | undefined;
  await waitUntil(session, {
    timeoutHint: CREDENTIALS_TIMEOUT_HINT,
    poll: async () => {
      manifest = await findCredentials(session, site, invocation.texts.get("name") ?? EXPORTED_SECRET_NAME);
      return manifest === undefined
        ? { tag: "waiting", message: CREDENTIALS_PENDING_MESSAGE }
        : { tag: "done", message: "" };
    },
  });
  terminal.print([encodeOutput(manifest, "yaml")]);
  for (const line of listCredentialsAdvice(site)) {
    terminal.log(line);
  }
  return 0;
}

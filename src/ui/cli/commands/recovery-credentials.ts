/** `recovery credentials`: the Secret with which another site sends its recovery points to the vault of this cluster. */
import {
  CARRIED_SECRET_NAME,
  CREDENTIALS_STAY_EMPTY,
  CREDENTIALS_WAIT,
  listCredentialsAdvice,
  SITE_NAME,
  SITE_NAME_RULE,
} from "../../../api/site-credentials.ts";
import { findCredentials, orderCredentials } from "../../doctor/site-secret.ts";
import { encodeOutput } from "../../../platform/kube/object-text.ts";
import { waitUntil } from "../shell/follow.ts";
import { type Session } from "../shell/session.ts";
import { CLI_FIELD_MANAGER } from "./run-changes.ts";
import { usageWrong } from "../../../lib/cli-failure.ts";

/** Prints a Secret for the other site, with credentials issued by this cluster's operator. */
export async function printSiteCredentials(session: Session): Promise<number> {
  const { invocation, terminal } = session;
  const site = invocation.texts.get("site") ?? "";
  if (!SITE_NAME.test(site)) {
    throw usageWrong(
      `recovery credentials needs --site NAME, a name for the other site: ${SITE_NAME_RULE}; found "${site}"`,
    );
  }
  await orderCredentials(session, site, CLI_FIELD_MANAGER);
  let manifest: object | undefined;
  await waitUntil(session, {
    stays: CREDENTIALS_STAY_EMPTY,
    look: async () => {
      manifest = await findCredentials(session, site, invocation.texts.get("name") ?? CARRIED_SECRET_NAME);
      return manifest === undefined ? { tag: "waiting", says: CREDENTIALS_WAIT } : { tag: "done", says: "" };
    },
  });
  terminal.print([encodeOutput(manifest, "yaml")]);
  for (const line of listCredentialsAdvice(site)) {
    terminal.say(line);
  }
  return 0;
}

/** `make e2e CLUSTER=existing`: the acceptance suite, as docs/development/testing.md describes it. */
import { runAcceptanceSuite } from "./suite.ts";

process.exitCode = await runAcceptanceSuite(process.env);

/** `make demo CLUSTER=existing`: three cases of the acceptance suite on the cluster in KUBECONFIG. Twinrun stays installed. */
import { runAcceptanceSuite } from "../../acceptance/suite.ts";

process.exitCode = await runAcceptanceSuite({ ...process.env, CASES: "install,switchover,primary-pod" });

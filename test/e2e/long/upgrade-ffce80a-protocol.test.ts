import { testUpgrade } from "../upgrade-scenario.ts";
import { describeOnCluster } from "../witness.ts";

describeOnCluster(import.meta.filename)("an upgrade from ffce80a to another protocol version", () => {
  testUpgrade({ from: "ffce80a", to: "nextProtocol", flag: "--reset-then-reuse-values" });
});

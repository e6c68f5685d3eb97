import { testUpgrade } from "../upgrade-scenario.ts";
import { describeOnCluster } from "../witness.ts";

describeOnCluster(import.meta.filename)("an upgrade from 377fd027 to another protocol version", () => {
  testUpgrade({ from: "377fd027", to: "nextProtocol", flag: "--reuse-values" });
});

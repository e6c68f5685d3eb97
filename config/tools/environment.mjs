/**
 * Jest's own environment with plain globals. Jest puts a proxy behind the global object of each test file, to find what a test
 * leaves there, and every `Promise`, `Array` or `Math` of the code under test goes through it: the stories of test/scenario took
 * three times as long.
 *
 * It also gives each test file the cluster that outlives it, and with TWINRUN_UNIT=1 applies unit-guard.mjs.
 */
import vm from "node:vm";
import { TestEnvironment } from "jest-environment-node";
import { acquireCluster, stopCluster } from "../../test/e2e/shared-cluster.ts";

export default class PlainGlobals extends TestEnvironment {
  #isUnit;
  #guard;
  #hasFailed = false;

  constructor(config, context) {
    const { createContext } = vm;
    vm.createContext = () => createContext(vm.constants.DONT_CONTEXTIFY);
    try {
      super(config, context);
    } finally {
      vm.createContext = createContext;
    }
    this.global.sharedCluster = { acquire: acquireCluster, stop: stopCluster };
    this.#isUnit = process.env.TWINRUN_UNIT === "1" && !context.testPath.endsWith(".system.test.ts");
  }

  async setup() {
    await super.setup();
    if (this.#isUnit) {
      this.#guard = Object.assign((await import("./unit-guard.mjs")).guard, { isOn: true, violations: [] });
    }
  }

  handleTestEvent({ name }, state) {
    if (this.#guard !== undefined && name === "run_finish") {
      state.unhandledErrors.push(...this.#guard.violations.slice(0, 1));
    }
    this.#hasFailed ||= ["test_fn_failure", "hook_failure", "error"].includes(name);
  }

  async teardown() {
    if (this.#guard !== undefined) {
      this.#guard.isOn = false;
    }
    // After a failure the cluster's state is unknown. The global teardown does not reach a worker process.
    if (this.#hasFailed || process.send !== undefined) {
      await stopCluster();
    }
    await super.teardown();
  }
}

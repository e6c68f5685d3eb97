/** The suite's environment variables, which docs/development/testing.md describes. */
export type Settings = {
  readonly manifestPath: string;
  readonly host: string;
  readonly countingPort: string;
  readonly controlPort: number;
  /** Runs a command where the VM is reachable. Undefined: in the sample's pod. */
  readonly clientPrefix: string | undefined;
  readonly registry: string;
  readonly helmArgs: string;
  /** Empty: all cases. */
  readonly cases: readonly string[];
  readonly roundTripsCount: number;
  readonly timeoutSeconds: number;
  readonly bootSeconds: number;
  readonly skipsCleanup: boolean;
};

export function parseSettings(environment: NodeJS.ProcessEnv): Settings {
  const read = (name: string): string | undefined => (environment[name] === "" ? undefined : environment[name]);
  const readNumber = (name: string, otherwise: number): number => {
    const text = read(name) ?? String(otherwise);
    if (!/^[1-9]\d*$/.test(text)) {
      throw new Error(`${name} must be a positive whole number, such as ${otherwise}; found "${text}"`);
    }
    return Number(text);
  };
  const address = read("ADDRESS") ?? "10.77.0.60:7000";
  const [, host, countingPort] = /^\[?(.+?)\]?:(\d+)$/.exec(address) ?? [];
  if (host === undefined || countingPort === undefined) {
    throw new Error(`ADDRESS must be HOST:PORT; found "${address}"`);
  }
  return {
    manifestPath: read("GUEST") ?? "config/samples/existing-cluster.yaml",
    host,
    countingPort,
    controlPort: readNumber("CONTROL_PORT", 7400),
    clientPrefix: read("CLIENT"),
    registry: read("IMAGE_REGISTRY") ?? "docker.io/twinrun",
    helmArgs: read("HELM_ARGS") ?? "",
    cases: read("CASES")?.match(/[^\s,]+/g) ?? [],
    roundTripsCount: readNumber("SWITCHOVERS", 1),
    timeoutSeconds: readNumber("WAIT_SECONDS", 600),
    bootSeconds: readNumber("BOOT_SECONDS", 300),
    skipsCleanup: read("KEEP") === "1",
  };
}

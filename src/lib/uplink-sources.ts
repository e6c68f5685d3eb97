/** Where the state of a VM's uplinks is read. */
export type UplinkSources = {
  /** Names of interfaces, and paths of files. */
  readonly configured: readonly string[];
  /** For each uplink its paths, each of which is a list of interfaces. One working path is enough. */
  readonly derived: readonly (readonly (readonly string[])[])[];
};

/** The number of VMs for which the monitoring budget is stated. */
export const MONITORED_COUNT = 50;

/** One entry of the output of prober-load.ts. */
export type ProberCost = {
  readonly protocol: string;
  /** CPU usage in percent of one core. */
  readonly percent: number;
  readonly residentMebibytes: number;
  /** Excludes file-backed pages, such as the Node binary. */
  readonly anonymousMebibytes: number;
  readonly samplesCount: number;
};

/** One entry of the output of round-load.ts. */
export type RoundCost = { readonly agentsMs: number; readonly operatorMs: number };

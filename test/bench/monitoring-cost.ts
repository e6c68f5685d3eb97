/** The budget of monitoring is stated for so many guests. */
export const MONITORED_COUNT = 50;

/** What prober-load.ts prints a list of. */
export type ProberCost = {
  readonly protocol: string;
  /** Of one core. */
  readonly percent: number;
  readonly residentMebibytes: number;
  /** Without the pages of files, such as Node's own program. */
  readonly anonymousMebibytes: number;
  readonly samplesCount: number;
};

/** What round-load.ts prints a list of. */
export type RoundCost = { readonly agentsMs: number; readonly operatorMs: number };

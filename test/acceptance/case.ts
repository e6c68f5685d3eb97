/** The interface between the suite and its cases. */
import type { Commands } from "./commands.ts";
import type { Guest } from "./guest.ts";
import type { Installation } from "./installation.ts";
import type { Manifest } from "./manifest.ts";
import type { Settings } from "./settings.ts";
import type { TestVm } from "./test-vm.ts";

export type CaseContext = {
  readonly settings: Settings;
  readonly manifest: Manifest;
  readonly commands: Commands;
  readonly installation: Installation;
  readonly vm: TestVm;
  readonly guest: Guest;
  /** For temporary files. */
  readonly directory: string;
};

/** A case provides the VM that it needs, so it runs alone or after any other. */
export type Case = {
  readonly name: string;
  readonly description: string;
  readonly run: (context: CaseContext) => Promise<void>;
};

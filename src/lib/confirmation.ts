/** Confirmation prompts for the command line and the console. */

export type ConfirmationPrompt = {
  /** The consequences. Shown before the prompt, and also if the prompt is skipped. */
  readonly explains: readonly string[];
  readonly asks: string; // The question that the user confirms.
  /** The word that the user must type. Less dangerous actions have none and take yes or no. */
  readonly word?: string;
};

/** What a user is asked to confirm, on the command line and in the console. */

export type Question = {
  /** What will happen. It is shown before the question, and also if no question is asked. */
  readonly explains: readonly string[];
  readonly asks: string;
  /** The word that the user has to type. A less grave question has none, and is answered with yes or no. */
  readonly word?: string;
};

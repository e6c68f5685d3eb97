/** Validators for the console's form fields. */
import { NAME_LENGTH_MAX, NAME_PATTERN } from "../../api/fields.ts";
import { parseQuantity } from "../../lib/quantity.ts";

/** Error message by field name. Valid fields have none. */
export type FieldErrors = Readonly<Record<string, string | undefined>>;

export const hasFieldErrors = (errors: FieldErrors): boolean =>
  Object.values(errors).some((each) => each !== undefined);

export const validateName = (text: string): string | undefined =>
  NAME_PATTERN.test(text) && text.length <= NAME_LENGTH_MAX
    ? undefined
    : `must be a name of at most ${NAME_LENGTH_MAX} lower-case letters, digits, "-" and "."`;

export const validateCount = (text: string, min: number, max: number): string | undefined =>
  /^\d+$/.test(text) && Number(text) >= min && Number(text) <= max
    ? undefined
    : `must be a whole number from ${min} to ${max}`;

/** A number without a unit would be bytes, which nobody means. */
const SIZE_BYTES_MIN = 2 ** 20;

export const validateSize = (text: string): string | undefined =>
  (parseQuantity(text) ?? 0) >= SIZE_BYTES_MIN ? undefined : "must be a size with its unit, such as 512Mi or 20Gi";

/** `pod`, or a NetworkAttachmentDefinition as NAME or NAMESPACE/NAME. */
export function validateNetwork(text: string): string | undefined {
  const parts = text.split("/");
  return parts.length <= 2 && parts.every((part) => NAME_PATTERN.test(part))
    ? undefined
    : "must be pod, or a NetworkAttachmentDefinition as NAME or NAMESPACE/NAME";
}

/** Validates an optional field. */
export const unlessEmpty = (text: string, validate: (text: string) => string | undefined): string | undefined =>
  text === "" ? undefined : validate(text);

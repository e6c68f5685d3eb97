/** Field types of a GuestPair's notes (notes-schema.ts). A damaged field is read as absent, so that it does not hide the others. */
import { z } from "zod";

export const lenient = <Schema extends z.ZodType>(schema: Schema): z.ZodCatch<z.ZodOptional<Schema>> =>
  schema.optional().catch(undefined);

export const noteText = z.string().min(1);
export const optionalText = lenient(noteText);
export const noteJson = z.record(z.string(), z.unknown()).readonly();

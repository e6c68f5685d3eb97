/** metav1.MicroTime requires exactly six fractional digits. */
export function encodeMicroTime(date: Date): string {
  return date.toISOString().replace("Z", "000Z");
}

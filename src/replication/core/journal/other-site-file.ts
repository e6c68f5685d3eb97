/**
 * Marker file in a guest's run directory: another site runs the guest. Engines write it; agents only check that it exists.
 */
export const OTHER_SITE_FILE = "superseded.json";

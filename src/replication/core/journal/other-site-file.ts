/** The file in a guest's run directory in which engines keep that another site runs the guest. Agents only look for it. */
export const OTHER_SITE_FILE = "superseded.json";

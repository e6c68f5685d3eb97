// Before the first paint, so that a dark room stays dark. It is a file of its own because the pages' policy allows no script in them.
(function () {
  let chosen = null;
  try {
    chosen = localStorage.getItem("twinrun-theme");
  } catch {
    // A browser may keep nothing; then its own setting counts.
  }
  const isDark = chosen === "dark" || (chosen !== "light" && matchMedia("(prefers-color-scheme: dark)").matches);
  document.documentElement.classList.toggle("pf-v6-theme-dark", isDark);
})();

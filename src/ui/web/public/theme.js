// Applies the theme before the first paint, to avoid a white flash. A separate file, because the CSP forbids inline scripts.
(function () {
  let chosen = null;
  try {
    chosen = localStorage.getItem("twinrun-theme");
  } catch {
    // Storage may be disabled; the browser's preference then applies.
  }
  const isDark = chosen === "dark" || (chosen !== "light" && matchMedia("(prefers-color-scheme: dark)").matches);
  document.documentElement.classList.toggle("pf-v6-theme-dark", isDark);
})();

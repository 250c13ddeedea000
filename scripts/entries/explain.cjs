// The files in this directory are the entry points of the `quorate` package. They are committed, so that an install from
// git that skipped the build can say so. Each lists its exports, because an `import` fails on a missing name before any
// code runs. test/e2e/package/entries.test.ts keeps the lists complete.

/** Returns the error to throw if an entry point could not load its script. */
exports.explain = (error) => {
  if (!/^[^\n]*["']\.\.\/\.\.\/dist\//.test(error.message)) return error;
  const remedy = "install a tarball as docs/guide/installation.md describes, or run `npm run build` in a clone";
  return new Error(`failed to load quorate: the package was not built; ${remedy}`, { cause: error });
};

// The limits of every reader of configuration documents.

/** How deep objects and arrays may be nested in a configuration, and in any YAML document. */
export const maxDocumentDepth = 100;
export const depthProblem = `it is nested more than ${maxDocumentDepth} levels deep`;
/** The largest value that a cluster accepts by default fits. Parsing takes seconds at this size. */
export const maxYamlBytes = 2 * 1024 * 1024;

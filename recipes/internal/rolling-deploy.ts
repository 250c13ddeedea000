// During a rolling deploy, processes of the old version receive values that only the new version can decode.

/** How long a value that cannot be decoded is kept for a newer process, by default. */
export const rollingDeployMs = 30 * 60_000;

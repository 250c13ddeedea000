/** The version in package.json; a test keeps the two equal. */
export const packageVersion = "1.0.0-rc.1";

// Validates `--server-urls` of a registry server, and `--registry-server-urls` of a member.

export const expectedServerUrls = "comma-separated http or https URLs without a path";

export const isServerUrl = (text: string): boolean => /^https?:\/\/[^/?#@]+\/?$/.test(text) && URL.canParse(text);

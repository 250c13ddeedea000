// The supported JWT signing algorithms. They are in their own file so that flag parsing does not load the JWT library.

export const jwtSignMethods = [
  "RS256",
  "RS384",
  "RS512",
  "PS256",
  "PS384",
  "PS512",
  "ES256",
  "ES384",
  "ES512",
  "HS256",
  "HS384",
  "HS512",
  "EdDSA",
] as const;
export type JwtSignMethod = (typeof jwtSignMethods)[number];

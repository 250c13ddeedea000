// The fencing token of a delivery. One transaction can claim several items, so its revision alone is not unique.

/** Revisions of Quorate are below 2^48, so a token still fits a JavaScript number. Lowering this would lower the tokens. */
export const maxClaimsPerTxn = 16;

/**
 * Tokens increase in the order of the claims.
 *
 * @param position The index of the claim in the transaction that has created it at `revision`.
 */
export const deliveryToken = (revision: bigint, position: number): bigint =>
  revision * BigInt(maxClaimsPerTxn) + BigInt(position);

/** Precedes the reason in the HTTP responses of a member that waits for its repair. Doctor recognizes it. */
export const repairWaitText = "the member waits for its repair: ";

// The names and keys of the application, relative to its namespace.

export const layout = {
  service: "shop",
  /** A service whose only instance the operator keeps changing, so that a resolver's age can be measured. */
  beaconService: "beacon",
  beaconKey: "services/beacon/1",
  config: "shop/config/",
  versionKey: "shop/config/version",
  environmentKey: "shop/environment",
  lock: "shop/lock",
  election: "shop/election",
  queue: "shop/queue",
  schedule: "shop/schedule",
  fenced: "shop/fenced/",
  writes: "shop/writes/",
  results: "shop/results/",
} as const;

/** The prefixes that contain all keys of the application. */
export const applicationPrefixes = ["services/", "shop/"] as const;

/** The value of `environmentKey`, and the version of the configuration and the beacon, outside the namespace. */
export const decoy = { environment: "production", version: -1 } as const;

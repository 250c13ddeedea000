/** Where to allow a host name for a server that runs either by itself or as the sidecar of a member. */
export const sidecarHostsFlag =
  "--allowed-hosts or, if a member runs this server, to its --advertise-client-urls, as a URL";

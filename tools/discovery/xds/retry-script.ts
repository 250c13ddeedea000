// The Lua script that gives Envoy the SDK's limits on retries. Envoy has one limit for all causes, which must be high
// enough to get past every crashed instance. Alone, it would let one request crash that many, or multiply an overload.

/** Marks a response that may be retried. The routes decide for which methods, and remove the header. */
export const retryHeader = "x-quorate-retry";

/** Passes the cluster and the bytes sent so far to the script, which cannot read them itself. */
export const progressHeader = "x-quorate-progress";

/** The numbers are the defaults of the SDK's `retry` option. Each thread of Envoy has its own `spent`. */
export const retryScript = `
local max_attempts, allowance, refund = 3, 20, 0.1
-- The part of its allowance that each cluster has spent on retries that failed.
local spent = {}

-- Runs before each attempt. An attempt that could not connect has sent no bytes, and does not count.
function envoy_on_request(handle)
  local cluster, bytes = handle:headers():get("${progressHeader}"):match("^(.*) (%S+)$")
  handle:headers():remove("${progressHeader}")
  local metadata = handle:streamInfo():dynamicMetadata()
  local last = (metadata:get("quorate") or {}).retries or { bytes = bytes, sent = 0 }
  local sent = last.sent + (bytes == last.bytes and 0 or 1)
  metadata:set("quorate", "retries", { cluster = cluster, bytes = bytes, sent = sent })
  if sent >= max_attempts then
    handle:respond({ [":status"] = "503" }, "failed to get a response in " .. sent .. " attempts")
  end
end

function envoy_on_response(handle)
  local retries = handle:streamInfo():dynamicMetadata():get("quorate").retries
  local status, debt = tonumber(handle:headers():get(":status")), spent[retries.cluster] or 0
  handle:headers():remove("${retryHeader}")
  if status < 500 then
    debt = debt - refund
  elseif retries.sent > 0 then
    debt = math.min(debt + 1, allowance)
  end
  spent[retries.cluster] = debt > 0 and debt or nil
  if status >= 502 and status <= 504 and retries.sent + 1 < max_attempts and debt + 1 <= allowance then
    handle:headers():add("${retryHeader}", "true")
  end
end
`;

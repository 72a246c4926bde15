-- What wrk asks, and how it tells its figures: wrk -s ask.lua URL -- list|report|storm kept|new FIRST_MOMENT TOKEN...
local what, moment, headers, tokens
local made, asked = 0, 0

function init(arguments)
  what, moment = arguments[1], tonumber(arguments[3])
  tokens = { unpack(arguments, 4) }
  headers = { ['Content-Type'] = 'application/json', Connection = arguments[2] == 'new' and 'close' or nil }
end

-- A monitor's notification that no other one equals. Reports are four minutes apart; those of a storm are all of one minute.
local function report()
  made = made + 1
  local seconds = moment + (what == 'storm' and made % 60 or made * 240)
  local instance = string.format('%08x-%04x-4000-8000-000000000000', made, moment % 65521)
  return '{"notification": {"type": "VM", "hostname": "compute01", "generated_time": "' .. os.date('!%Y-%m-%dT%H:%M:%S', seconds)
    .. '", "payload": {"event": "LIFECYCLE", "instance_uuid": "' .. instance .. '", "vir_domain_event": "STOPPED_SHUTDOWN"}}}'
end

function request()
  asked = asked + 1
  headers['X-Auth-Token'] = tokens[asked % #tokens + 1]
  if what == 'list' then
    return wrk.format('GET', '/v1/segments', headers)
  end
  return wrk.format('POST', '/v1/notifications', headers, report())
end

function done(summary, latency)
  local errors = summary.errors
  io.write(string.format(
    '{"answers": %d, "seconds": %f, "p50": %f, "p99": %f, "failed": %d}\n', summary.requests, summary.duration / 1e6,
    latency:percentile(50) / 1e3, latency:percentile(99) / 1e3,
    errors.connect + errors.read + errors.write + errors.status + errors.timeout))
end

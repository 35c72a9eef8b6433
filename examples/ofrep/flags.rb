# Evaluate a flag over OFREP, with Ruby's standard library. See docs/guides/ofrep.md.
require "json"
require "net/http"

def enabled?(name, user:, default:, **attributes)
  uri = URI("#{ENV.fetch("OFREP_ENDPOINT")}/ofrep/v1/evaluate/flags/#{name}")
  headers = { "Authorization" => "Bearer #{ENV.fetch("ONEVALUE_TOKEN")}", "Content-Type" => "application/json" }
  body = JSON.generate(context: { targetingKey: user.to_s, **attributes })
  options = { use_ssl: uri.scheme == "https", ca_file: ENV["ONEVALUE_CA_FILE"], open_timeout: 1, read_timeout: 1 }
  proxy = nil # http_proxy would get the token
  response = Net::HTTP.start(uri.host, uri.port, proxy, **options) { |http| http.post(uri.path, body, headers) }
  value = JSON.parse(response.body)["value"] if response.is_a?(Net::HTTPOK)
  raise "status #{response.code}: #{response.body}" unless [true, false].include?(value)

  value
rescue StandardError => e
  warn "using the default of #{name}: #{e.message}"
  default
end

puts "checkout: #{enabled?("shop.checkout", user: "acme", default: false)}" if $PROGRAM_NAME == __FILE__

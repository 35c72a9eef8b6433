<?php
// Evaluate a flag over OFREP, with PHP's curl extension. See docs/guides/ofrep.md.

function enabled(string $name, string $user, bool $default, array $attributes = []): bool
{
    $request = curl_init(getenv('OFREP_ENDPOINT') . '/ofrep/v1/evaluate/flags/' . rawurlencode($name));
    curl_setopt_array($request, [
        CURLOPT_POSTFIELDS => json_encode(['context' => ['targetingKey' => $user] + $attributes]),
        CURLOPT_HTTPHEADER => ['Authorization: Bearer ' . getenv('ONEVALUE_TOKEN'), 'Content-Type: application/json'],
        CURLOPT_PROXY => '', // http_proxy would get the token
        CURLOPT_RETURNTRANSFER => true,
        CURLOPT_TIMEOUT => 1,
    ]);
    if (getenv('ONEVALUE_CA_FILE')) {
        curl_setopt($request, CURLOPT_CAINFO, getenv('ONEVALUE_CA_FILE'));
    }
    $body = (string) curl_exec($request);
    $value = json_decode($body, true)['value'] ?? null;
    if (is_bool($value)) {
        return $value;
    }
    error_log("using the default of $name: " . (curl_error($request) ?: $body));
    return $default;
}

echo 'checkout: ', json_encode(enabled('shop.checkout', 'acme', default: false)), "\n";

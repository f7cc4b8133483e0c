# `ampora serve --check` validates this file and prints every key. Apply changes with `systemctl restart ampora`.
# For traces, set OTEL_EXPORTER_OTLP_ENDPOINT with `systemctl edit ampora`.
node:
  data_dir: /var/lib/ampora

opamp:
  # For agents on other machines, listen on 0.0.0.0:4320 and set `auth`.
  listen: 127.0.0.1:4320
  # auth: token
  # The address at which hosts enroll, and to which collectors send their own metrics.
  # public_url: https://ampora.example.com:4320
  # tls: {cert_file: tls.crt, key_file: tls.key}

admin:
  # Any other address needs TLS. The group ampora must be able to read the key.
  listen: 127.0.0.1:4321
  # tls: {cert_file: tls.crt, key_file: tls.key}
  # Sign-in and the links in notifications need this address.
  # public_url: https://ampora.example.com:4321

# oidc: {issuer: "https://id.example.com", client_id: ampora, client_secret_file: oidc.secret}

# Without this file, the node creates the key. Backups do not contain it, so run `ampora secrets key export`.
# secrets: {key_file: secrets.key}

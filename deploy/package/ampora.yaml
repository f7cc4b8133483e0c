# `ampora check config` validates this file and prints every key. Apply changes with `systemctl restart ampora`.
node:
  data_dir: /var/lib/ampora

opamp:
  # For agents on other machines, listen on 0.0.0.0:4320 and set `auth`.
  listen: 127.0.0.1:4320
  # auth: token
  # tls: {cert_file: tls.crt, key_file: tls.key}

admin:
  # Any other address needs TLS. The group ampora must be able to read the key.
  listen: 127.0.0.1:4321
  # tls: {cert_file: tls.crt, key_file: tls.key}

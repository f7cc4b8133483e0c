# The node starts only once you set `admin.tls`, or AMPORA_ADMIN__INSECURE=true if tokens may be sent unencrypted.
node:
  data_dir: /var/lib/ampora/data
opamp:
  listen: 0.0.0.0:4320
  auth: token
admin:
  listen: 0.0.0.0:4321
peer:
  listen: 0.0.0.0:4322

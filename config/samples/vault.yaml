# A vault that keeps the recovery points of one site. src/recovery/api/vault-config.ts explains every field.
listen: { host: 0.0.0.0, port: 7443 }
directory: /var/lib/twinrun-vault
tls:
  certPath: /etc/twinrun/pki/vault-harbour.crt
  keyPath: /etc/twinrun/pki/vault-harbour.key
  caPath: /etc/twinrun/pki/ca.crt
sites:
  hamburg:
    gibMax: 2000
    guests:
      shop/web: { proof: { port: 5432 } }
network: { bridge: br0 }
tests: { everyDays: 7, at: "03:00" }
timeZone: Europe/Berlin

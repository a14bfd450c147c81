package config

const backedUp = `
[backup]
to = "s3://bucket"
schedule = "@daily"
keep = "7d"
endpoint = "endpoint"
region = "region"
host_key = "host_key"
key_file = "key_file"
access_key_file = "access_key_file"
secret_key_file = "secret_key_file"
password_file = "password_file"
private_key_file = "private_key_file"
`

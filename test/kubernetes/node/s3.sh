# SeaweedFS connects its parts through sockets with fixed names in /tmp, which it must not share with another instance.
# The program may be stored below /tmp, so it is opened first.
set -e
cp s3.json s3
exec 3<"$PROGRAMS/bin/weed"
mount --bind s3 /tmp
cd /tmp
exec /proc/self/fd/3 server -ip 10.70.0.1 -dir . -s3 -s3.config s3.json -master.volumeSizeLimitMB 256 -volume.max 200 -master.telemetry=false

# shellcheck shell=sh
# A container runtime in brief. Runs as PID 1 of new namespaces, while /proc is still the test's.
set -eu
root=$1 pid_file=$2 link=$3 address=$4 user=$5 hustings=$6
shift 6
read -r pid _ </proc/self/stat

ip link add name eth0 type veth peer name "$link" netns /proc/1/ns/net
nsenter --net=/proc/1/ns/net ip link set dev "$link" master pods up
ip link set dev lo up
ip link set dev eth0 up
case $address in
*:*) ip address add "$address" dev eth0 nodad ;;
*) ip address add "$address" dev eth0 && echo 1 >/proc/sys/net/ipv6/conf/all/disable_ipv6 ;;
esac

mount --bind "$root" "$root"
for directory in /bin /dev /lib /lib64 /usr; do
    if [ -d $directory ]; then mkdir -p "$root$directory" && mount --rbind $directory "$root$directory"; fi
done
mount --bind "$hustings" "$root/image/hustings"
mount -t proc proc "$root/proc"
# Volumes, as OPTIONS SOURCE TARGET.
while [ "$1" != -- ]; do
    mkdir -p "$root$3"
    mount --bind -o "$1" "$2" "$root$3"
    shift 3
done
shift
mount -o remount,bind,ro "$root"

echo "$pid" >"$pid_file"
# The priority stands in for the CPU request. A starved debug build does not finish TLS handshakes in time.
exec nice -n -10 chroot "$root" setpriv --reuid "${user%:*}" --regid "${user#*:}" --clear-groups \
    --no-new-privs --bounding-set -all "$@"

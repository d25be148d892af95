#!/usr/bin/env bash
# Runs a test executable on an emulated processor with AVX-512 and VNNI (Bochs), for those who change kernels on a machine without them. Arithmetic is some
# thousand times slower there: choose small tests. It says nothing of speed. See tests/README.md.
#   apt-get install bochs bochsbios bochs-term vgabios isolinux syslinux-common xorriso busybox-static cpio
#   tests/avx512.sh target/release/deps/quorum_engine-HASH attention_tests::instruction_sets      # `cargo test --release --workspace --no-run` names it
# Settings: KERNEL (a Linux image; default: Debian's, downloaded), MINUTES (30).
set -euo pipefail
[ $# -ge 1 ] || { echo "usage: tests/avx512.sh EXECUTABLE [ARGUMENTS]" >&2; exit 2; }
program=$(realpath "$1")
shift
fixtures=$(realpath "$(dirname "$0")/fixtures")
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
kernel=${KERNEL:+$(realpath "$KERNEL")}
cd "$work"

if [ -z "$kernel" ]; then
    apt-get download -qq "$(apt-cache depends linux-image-cloud-amd64 | awk '/Depends/ { print $2; exit }')" 2>/dev/null
    dpkg-deb --fsys-tarfile ./*.deb | tar -x --wildcards './boot/vmlinuz-*'
    kernel=$(echo boot/vmlinuz-*)
fi

# Tests find their fixtures where they were when they were compiled.
mkdir -p root/{bin,dev,proc,tmp} "root$(dirname "$(dirname "$fixtures")")/engine" disc
cp "$(command -v busybox)" root/bin/busybox
cp "$program" root/program
# shellcheck disable=SC2046 # a list of paths
cp -rL --parents $(ldd "$program" | grep -o '/[^ ]*') "$fixtures" root
cat > root/init <<END
#!/bin/busybox sh
busybox mount -t proc none /proc
busybox mount -t devtmpfs none /dev
busybox grep -q avx512bw /proc/cpuinfo && /program ${*@Q}
echo "exit status \$?"
busybox sleep 1
busybox poweroff -f
END
chmod +x root/init
(cd root && find . | cpio --quiet -o -H newc) > disc/initrd
cp "$kernel" disc/linux
cp /usr/lib/ISOLINUX/isolinux.bin /usr/lib/syslinux/modules/bios/ldlinux.c32 disc
# Bochs 2.7 gives wrong sizes for the compacted form of saved registers, upon which Linux would turn AVX off. Its Ice Lake hangs unless fsrm and pku are hidden.
echo "default linux initrd=initrd console=ttyS0 quiet nokaslr mitigations=off cryptomgr.notests clearcpuid=xsaves,xsavec,fsrm,pku panic=-1" > disc/isolinux.cfg
xorriso -as mkisofs -quiet -b isolinux.bin -no-emul-boot -boot-load-size 4 -boot-info-table -o disc.iso disc 2>/dev/null

cat > bochsrc <<END
cpu: model=corei7_icelake_u, ips=200000000, reset_on_triple_fault=0
memory: guest=1024, host=1024
ata0-master: type=cdrom, path=disc.iso, status=inserted
boot: cdrom
com1: enabled=1, mode=file, dev=serial
display_library: term
plugin_ctrl: speaker=0
sound: driver=dummy
panic: action=fatal
info: action=ignore
error: action=ignore
END
touch serial
# Debian's build begins in its debugger, and ends by a "panic" when the power goes off.
echo continue > debugger
TERM=vt100 timeout -s KILL "${MINUTES:-30}m" bochs -q -f bochsrc -rc debugger < /dev/null > emulator.log 2>&1 &
tail -n +1 -f --pid=$! serial
grep -q '^exit status' serial || { echo "the emulated machine did not get to the end:"; tail -n 5 emulator.log; } >&2
grep -q '^exit status 0' serial

"""Hosts on a switch that leads nowhere else, and the faults of the links between them."""

import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path

from .host import Host
from .namespace import Namespace, await_line
from .waiting import TIMEOUT

SUBNET = "10.0.0.0/24"


class Network:
    def __init__(self, folder: Path) -> None:
        """`folder` gets the hosts' disks."""
        self.hosts: list[Host] = []
        self._folder = folder
        self._shared_folder = folder / "shared"
        self._shared_folder.mkdir(parents=True)
        self._names = folder / "names"
        self._names.write_text("127.0.0.1 localhost\n")
        self._cleanup = ExitStack()
        self._switch = Namespace("sh", "-c", "echo ready; exec cat")
        self._cleanup.enter_context(closing(self._switch))
        self._switch.configure(
            "ip link add switch up type bridge",
            "nft add table bridge faults",
            "nft add chain bridge faults drops '{ type filter hook forward priority 0; }'",
        )

    def add_host(self, name: str, shares_folder: bool = False) -> Host:
        """Adds a host that all others reach as `name` and as `name.example`."""
        host = self._boot(name, f"10.0.0.{len(self.hosts) + 1}", shares_folder)
        port = self._name_port(host)
        self._switch.configure(
            f"ip link add {port} type veth peer name eth0 netns {host.namespace.pid}",
            f"ip link set {port} master switch up",
        )
        host.namespace.configure(f"ip address add {host.address}/24 dev eth0", "ip link set eth0 up")
        with self._names.open("a") as names:
            names.write(f"{host.address} {name}.example {name}\n")
        return host

    def add_host_behind_nat(self, name: str) -> Host:
        """Adds a host that reaches the others through a router of its own, and that none of them can dial."""
        router = self.add_host(f"router-of-{name}")
        host = self._boot(name, "192.168.0.2", shares_folder=False)
        router.namespace.configure(
            f"ip link add inside type veth peer name eth0 netns {host.namespace.pid}",
            "ip address add 192.168.0.1/24 dev inside",
            "ip link set inside up",
            "echo 1 > /proc/sys/net/ipv4/ip_forward",
            "nft add table ip nat",
            "nft add chain ip nat leaving '{ type nat hook postrouting priority srcnat; }'",
            "nft add rule ip nat leaving oifname eth0 masquerade",
        )
        host.namespace.configure(
            f"ip address add {host.address}/24 dev eth0",
            "ip link set eth0 up",
            f"ip route add {SUBNET} via 192.168.0.1",
        )
        return host

    @contextmanager
    def cut(self, host: Host) -> Iterator[None]:
        """Drops all packets from and to a host, so that its peers get neither a reply nor an error."""
        with self._drop(f"ip saddr {host.address}", f"ip daddr {host.address}"):
            yield

    @contextmanager
    def separate(self, hosts: list[Host]) -> Iterator[None]:
        """Drops the packets between any two of these hosts."""
        addresses = ", ".join(host.address for host in hosts)
        with self._drop(f"ip saddr {{ {addresses} }} ip daddr {{ {addresses} }}"):
            yield

    def move_away(self, host: Host, round_trip_seconds: float) -> None:
        """Puts a delay between a host and all others, for the rest of the network's life."""
        port = self._name_port(host)
        program = str(Path(__file__).with_name("delay_line.py"))
        one_way_seconds = round_trip_seconds / 2
        command = self._switch.enter(sys.executable, program, f"{port}-near", f"{port}-far", str(one_way_seconds))
        line = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, start_new_session=True)
        self._cleanup.callback(line.communicate, timeout=TIMEOUT)
        await_line(line, "a delay, which needs /dev/net/tun")
        self._switch.configure(
            f"ip link add {port}-site up type bridge",
            f"ip link set {port} master {port}-site",
            # The default queue would lose frames in a burst.
            f"ip link set {port}-far master {port}-site txqueuelen 20000 up",
            f"ip link set {port}-near master switch txqueuelen 20000 up",
        )

    def describe_processes(self) -> str:
        """The end of each process's output, to explain a failure."""
        processes = [process for host in self.hosts for process in host.processes]
        return "\n".join(f"--- {process.title}\n{process.output[-3000:]}" for process in processes)

    def close(self) -> None:
        self._cleanup.close()

    def _boot(self, name: str, address: str, shares_folder: bool) -> Host:
        host = Host(name, address, self._folder, self._shared_folder if shares_folder else None)
        self._cleanup.enter_context(closing(host))
        self.hosts.append(host)
        return host

    def _name_port(self, host: Host) -> str:
        return f"port{self.hosts.index(host)}"

    @contextmanager
    def _drop(self, *matches: str) -> Iterator[None]:
        rules = [f"add rule bridge faults drops {match} drop" for match in matches]
        self._switch.configure(f"nft '{'; '.join(rules)}'")
        try:
            yield
        finally:
            self._switch.configure("nft flush chain bridge faults drops")

"""Machines made of Linux namespaces, and Quorum on them. Needs root, iproute2, nftables and curl."""

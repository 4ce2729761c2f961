"""Prints owners.txt. This is an independent implementation of the mapping that the doc comment of Owners defines."""

import hashlib


def mix(x):
    x = (x ^ x >> 30) * 0xBF58476D1CE4E5B9 % 2**64
    x = (x ^ x >> 27) * 0x94D049BB133111EB % 2**64
    return x ^ x >> 31


def owners(zones, key, spread):
    """Returns all node IDs in order. zones maps the ID of each eligible member to its zone, and key is bytes."""
    h = int.from_bytes(hashlib.sha256(key).digest()[:8], "big")
    score = {i: mix(h ^ mix(i)) for i in zones}
    rank = {i: sum(spread and zones[j] == zones[i] and score[j] > score[i] for j in zones) for i in zones}
    return sorted(zones, key=lambda i: (rank[i], -score[i]))


if __name__ == "__main__":
    print("# Test vectors for Owners, from owners.py. All nodes must agree on them, so never change a line.")
    print("# The fields are the members as ID/zone, the key in hexadecimal, the order, and the order with SpreadZones.")
    for zones in [
        {1: "a", 2: "a", 3: "b", 4: "b", 5: "c", 6: "c"},
        {1: "a", 2: "a", 3: "a", 4: "a", 5: "b", 6: "", 7: ""},
        {2**32: "a", 2**52 - 1: "A", 2**63: "a", 2**64 - 1: "A"},
    ]:
        for key in [b"", b"a", b"user:7", b"user:8", "größe".encode(), b"\x00\xff", b"k" * 65]:
            orders = [" ".join(map(str, owners(zones, key, spread))) for spread in (False, True)]
            print(" ".join(f"{i}/{zone}" for i, zone in zones.items()), key.hex(), *orders, sep=";")

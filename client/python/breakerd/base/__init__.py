"""What all other folders need: the protocol's encoding, names, forks, event loops and timers."""

"""Tests of rates, ratios and upper bounds on real time. They need an idle machine, and are not part of the gate."""

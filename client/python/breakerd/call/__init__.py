"""One guarded call, from its admission to the end of its answer, and the guards inside it."""

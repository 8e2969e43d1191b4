package breakerd.internal.choose;

import java.util.concurrent.ThreadLocalRandom;
import java.util.stream.IntStream;

/** The rules that pick an index of a list. Its owner provides the lock. */
final class Picker {
  /** The result if every weight is zero. */
  static final int NONE = -1;

  /** Each index is at its own position between picks, so a pick costs only as much as it shuffles. */
  private int[] order = {};

  /** It starts at random, so that short-lived processes do not all call the first entry. */
  private long turn = ThreadLocalRandom.current().nextInt();

  interface Candidates {
    int size();

    Weight weight(int index);

    int inFlight(int index);
  }

  static int inOrder(Candidates list) {
    int firstFailing = NONE;
    for (int index = 0; index < list.size(); index++) {
      Weight weight = list.weight(index);
      if (weight.value() > 0) {
        if (!weight.isFailing() || list.inFlight(index) == 0 && happens(weight.value())) {
          return index;
        }
        firstFailing = firstFailing == NONE ? index : firstFailing;
      }
    }
    return firstFailing;
  }

  /** Accepts two random instances by their weights, and takes the less busy one. A spread call takes any. */
  int any(Candidates list, boolean isSpread) {
    int size = list.size();
    if (order.length < size) {
      order = IntStream.range(0, Math.max(size, 2 * order.length)).toArray();
    }
    int accepted = NONE;
    int drawn = NONE;
    double total = 0;
    int visited = 0;
    try {
      while (visited < size) {
        int index = shuffle(visited++, size);
        double weight = list.weight(index).value();
        if (weight <= 0) {
          continue;
        }
        if (isSpread) {
          return index;
        } else if (!happens(weight)) {
          total += weight;
          drawn = happens(weight / total) ? index : drawn;
        } else if (accepted == NONE) {
          accepted = index;
        } else {
          return list.inFlight(index) < list.inFlight(accepted) ? index : accepted;
        }
      }
      return accepted == NONE ? drawn : accepted;
    } finally {
      restore(visited);
    }
  }

  /**
   * Goes round the list, and accepts each entry by its weight. It ignores the calls in flight, because an instance with few
   * entries is nearly always the less busy one. If a whole round accepts none, it draws by weight.
   */
  int inTurn(Candidates list, boolean isSpread) {
    int drawn = NONE;
    double total = 0;
    for (int visited = 0; visited < list.size(); visited++) {
      int index = Math.floorMod(turn++, list.size());
      double weight = list.weight(index).value();
      if (weight <= 0) {
        continue;
      }
      if (isSpread || happens(weight)) {
        return index;
      }
      total += weight;
      drawn = happens(weight / total) ? index : drawn;
    }
    return drawn;
  }

  private int shuffle(int position, int size) {
    int other = ThreadLocalRandom.current().nextInt(position, size);
    int index = order[other];
    order[other] = order[position];
    order[position] = index;
    return index;
  }

  private void restore(int visited) {
    for (int position = 0; position < visited; position++) {
      int index = order[position];
      order[position] = position;
      if (index >= visited) {
        order[index] = index;
      }
    }
  }

  static boolean happens(double probability) {
    return ThreadLocalRandom.current().nextDouble() < probability;
  }
}

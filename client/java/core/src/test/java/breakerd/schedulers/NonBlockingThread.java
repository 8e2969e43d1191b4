package breakerd.schedulers;

/** Has the name by which the library recognizes RxJava's event loops. */
public final class NonBlockingThread extends Thread {
  public NonBlockingThread(Runnable task) {
    super(task);
  }
}

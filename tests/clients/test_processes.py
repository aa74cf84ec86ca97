"""The Python client across fork(), in pools of workers, and at a program's end."""

from group import GroupCase, main


class Processes(GroupCase):
    def run_with_client(self, script: str, before: str = "") -> str:
        self.found(1, tls=True)
        opening = f"""
import atexit, multiprocessing, os, sys, threading
{before}
import lockstep
lockstep.session._CLOSE_SECONDS = 60  # for a stalled machine
it = lockstep.Client('sample', {self.addresses}, timeout=60, tls=lockstep.tls_context('ann.pem', 'ann.key', 'ca.pem'))
def add(client=None, who='ann'):
    (client or it).apply('add', who=who, amount=1)
    return (client or it).session
"""
        return self.python(opening + script)

    def ended(self) -> list[int]:
        return sorted(self.client(tls=self.tls("ann")).read("ended_sessions"))

    def test_workers_end_their_sessions_and_take_a_used_client(self) -> None:
        script = """
from concurrent.futures import ProcessPoolExecutor
if __name__ == '__main__':
    sessions = [add()]
    for method in 'fork', 'spawn', 'forkserver':
        pool = multiprocessing.get_context(method).Pool(1, maxtasksperchild=1 if method == 'fork' else None)
        sessions += pool.map(add, [None, it])
        pool.close()
        pool.join()
    with ProcessPoolExecutor(1) as executor:
        sessions += executor.map(add, [None, it])
    assert add() == sessions[0]
    print(*sessions)
"""
        sessions = sorted(map(int, self.run_with_client(script).split()))
        self.assertEqual((self.ended(), len(sessions)), (sessions, 9))

    def test_a_worker_keeps_its_session_for_its_last_thread(self) -> None:
        script = """
def work():
    first = add()
    threading.Thread(target=lambda: (threading.main_thread().join(), print(add() == first))).start()
multiprocessing.get_context('fork').Process(target=work).start()
"""
        self.assertEqual((self.run_with_client(script), len(self.ended())), ("True\n", 1))

    def test_every_exit_handler_has_the_session(self) -> None:
        register = "atexit.register(lambda: print(add()))\n"
        printed = self.run_with_client(register + "print(add())\n" + register, before=register)
        self.assertEqual(list(map(int, printed.split())), self.ended() * 4)

    def test_an_exit_handler_makes_the_first_call(self) -> None:
        printed = self.run_with_client("atexit.register(lambda: (next(it.watch()), print(add())))")
        self.assertEqual([int(printed)], self.ended())

    def test_background_work_that_survives_a_fork_ends(self) -> None:  # as the greenlets of gevent do
        script = """
import signal
watch, session = it.watch(), it._parts().session
if os.fork() == 0:
    signal.alarm(60)
    print(watch._feed._find(watch._batch.end, 60), flush=True)
    session._expiry = 0.1
    session._keep(0)
else:
    print(os.wait()[1])
"""
        self.assertEqual(self.run_with_client(script), "None\n0\n")

    def test_parent_and_children_get_every_change_while_other_threads_call(self) -> None:
        script = """
watch, session = it.watch('ann'), add(who='bob')
next(watch)
def stop_within(function):
    def trace(frame, event, _):
        if frame.f_code.co_name == function:
            sys.settrace(None)
            meeting.wait(), meeting.wait()
    sys.settrace(trace)
    add(who='bob')
def check():
    assert [watch.poll(60).value['now'] for _ in range(20)] == list(range(1, 21))
for _ in range(10):
    add()
children, meeting = [], threading.Barrier(2)
for function in '_acknowledged', 'is_reusable', 'reply':
    busy = threading.Thread(target=stop_within, args=(function,))
    busy.start()
    meeting.wait()
    if (child := os.fork()) == 0:
        check()
        sys.exit(add(who='bob') == session)
    meeting.wait()
    busy.join()
    children.append(child)
for _ in range(10):
    add()
check()
print([os.waitpid(each, 0)[1] for each in children], add() == session, next(watch).value['now'])
"""
        self.assertEqual((self.run_with_client(script), len(self.ended())), ("[0, 0, 0] True 21\n", 4))


if __name__ == "__main__":
    main()

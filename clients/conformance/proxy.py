"""TCP proxies between members, which can cut one member off from the others."""

import asyncio
import contextlib
import threading


class Network:
    def __init__(self):
        self._loop = asyncio.new_event_loop()
        self._isolated, self._resets = None, False
        self._healed = asyncio.Event()
        self._servers = []
        self._thread = threading.Thread(target=self._loop.run_forever, daemon=True)
        self._thread.start()

    def route(self, source, target, port):
        """Returns the port that `source` dials to reach `target`, which listens on `port`."""

        async def listen():
            self._servers.append(await asyncio.start_server(serve, "127.0.0.1", 0))
            return self._servers[-1].sockets[0].getsockname()[1]

        async def serve(reader, writer):
            with contextlib.suppress(OSError, asyncio.CancelledError), contextlib.closing(writer):
                far_reader, far_writer = await asyncio.open_connection("127.0.0.1", port)
                await asyncio.gather(
                    self._forward(reader, far_writer, (source, target)),
                    self._forward(far_reader, writer, (source, target)),
                )

        return self._call(listen())

    def isolate(self, name, resets):
        """Holds back the member's traffic until `heal`, or with `resets` closes its connections."""
        self._loop.call_soon_threadsafe(self._change, name, resets)

    def heal(self):
        self._loop.call_soon_threadsafe(self._change, None, False)

    def close(self):
        async def end():
            for server in self._servers:
                server.close()
            while tasks := asyncio.all_tasks() - {asyncio.current_task()}:
                for task in tasks:
                    task.cancel()
                await asyncio.wait(tasks)

        self._call(end())
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join()
        self._loop.close()

    def _call(self, coroutine):
        return asyncio.run_coroutine_threadsafe(coroutine, self._loop).result()

    def _change(self, name, resets):
        self._isolated, self._resets = name, resets
        self._healed.clear() if name else self._healed.set()

    async def _forward(self, reader, writer, ends):
        with contextlib.suppress(OSError), contextlib.closing(writer):
            while data := await reader.read(65_536):
                if self._isolated in ends:
                    if self._resets:
                        return
                    await self._healed.wait()
                writer.write(data)
                await writer.drain()

import { messageOf } from '@instar/formats'

/**
 * Lets a debugger attach to this process, on loopback. Only the host process that has the state open listens, so successive hosts of a peer
 * can use the same port. Returns a function that frees the port.
 */
export function listenForDebugger(port: number): () => void {
  const { close, open } = process.getBuiltinModule('node:inspector')
  try {
    open(port, '127.0.0.1')
  } catch (thrown) {
    process.stderr.write(`no debugger can attach: ${messageOf(thrown)}\n`)
  }
  // Close the inspector on exit, because Node would not exit while a debugger is attached.
  process.once('exit', close)
  return () => {
    process.off('exit', close)
    close()
  }
}

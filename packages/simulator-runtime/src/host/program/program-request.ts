/**
 * What a host asks its peer to do with the program. A request contains only versions and names of states. The peer reads all command lines
 * from the signed descriptors.
 *
 * - `start`: runs the program of `version` on the directory of `space`, unless it runs there already. Waits until the program is ready.
 * - `stop`: ends the running program, if there is one.
 * - `migrate`, `reverse`: copies the directory of `from` to `to`, and runs that command of `version` in the copy, if the version has one.
 * - `suspend`, `resume`: pauses the program so that it cannot change its files, and lets it continue.
 */
export type ProgramRequest =
  | { readonly action: 'start'; readonly version: number; readonly space: string }
  | { readonly action: 'migrate' | 'reverse'; readonly version: number; readonly from: string; readonly to: string }
  | { readonly action: 'stop' | 'suspend' | 'resume' }

/** Sends a request to the peer. `start` resolves with the program's port, or `undefined` if a rehearsal skips the program. */
export type ProgramControl = (request: ProgramRequest) => Promise<number | undefined>

/** The methods of one peer's object that {@link VerifyingWriteClient} uses. */
export interface WritableEntryStore {
  write(at: number, value: number): Promise<unknown>
  read(at: number): Promise<number | undefined>
}

const callEveryMs = 200

/** Writes a new entry five times a second, to the objects in round-robin order. Afterwards, it can verify that no write was lost. */
export class VerifyingWriteClient {
  readonly #writes: Array<{ readonly object: WritableEntryStore; readonly failure: Promise<string | undefined> }> = []
  readonly #timer: NodeJS.Timeout

  constructor(objects: readonly WritableEntryStore[]) {
    this.#timer = setInterval(() => {
      const at = this.#writes.length
      const object = objects[at % objects.length] as WritableEntryStore
      this.#writes.push({ object, failure: object.write(at, valueAt(at)).then(() => undefined, String) })
    }, callEveryMs)
  }

  stop(): void {
    clearInterval(this.#timer)
  }

  /** Stops writing, and reads every entry back. Returns the number of writes, and a reason for each write that failed or is missing. */
  async stopAndVerify(): Promise<{ readonly calls: number; readonly lost: readonly string[] }> {
    this.stop()
    const lost: string[] = []
    for (const [at, write] of this.#writes.entries()) {
      const failure = await write.failure
      if (failure !== undefined) lost.push(failure)
      else if ((await write.object.read(at)) !== valueAt(at)) lost.push(`the acknowledged write ${at} is missing`)
    }
    return { calls: this.#writes.length, lost }
  }
}

function valueAt(at: number): number {
  return at % 256
}

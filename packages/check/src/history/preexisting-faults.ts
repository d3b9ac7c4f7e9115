import { isError, ReferenceObject, type RequestMoment } from '../reference/reference-object.js'
import { classOf, revisionOf, type Lineage } from '../versions.js'
import type { Call } from '../reference/calls.js'

/**
 * Recognizes calls that make an earlier class break its contract even without an upgrade, for example by throwing on an empty name. Such a
 * call must not fail the check, because the author cannot change a published class. To find these calls, the check runs a separate instance
 * of each earlier class, which receives only the calls to its own version.
 */
export class PreexistingFaults {
  readonly #lineage: Lineage
  readonly #onFault: (call: Call, message: string) => void
  readonly #objects = new Map<number, ReferenceObject>()

  /** @param first an instance of the version 1 class, holding the test's initial state */
  constructor(lineage: Lineage, first: ReferenceObject, onFault: (call: Call, message: string) => void) {
    this.#lineage = lineage
    this.#onFault = onFault
    this.#objects.set(1, first.copy())
  }

  /** Runs a call, and returns whether the class broke its contract. Always false for the newest class, which can still be fixed. */
  async isFaulty(call: Call, moment: RequestMoment): Promise<boolean> {
    const revision = revisionOf(this.#lineage, call.version)
    if (revision === this.#lineage.versions.length) return false
    const object =
      this.#objects.get(revision) ?? (await ReferenceObject.create(classOf(this.#lineage, revision), revision))
    this.#objects.set(revision, object)
    const answer = await object.call(call.method, call.args, moment)
    if (!isError(answer) || answer.code !== 'OutOfContract') return false
    this.#onFault(call, answer.message)
    return true
  }
}

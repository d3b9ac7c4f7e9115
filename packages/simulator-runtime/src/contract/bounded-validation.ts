// Standard Schema has no way to stop a validation, so a library collects an issue for each field of each invalid row. A few megabytes of
// input can thus fill the heap. For a large value, this file tells zod 4, valibot and arktype to stop at their first issue.
//
// The validator runs only as often as its own `validate` would run it. The author's own calls of that validator still get all issues.

import type { StandardSchemaV1 } from '@standard-schema/spec'

type Result = StandardSchemaV1.Result<unknown>

/** A value with at most this many parts cannot have many issues, so it gets all of them. */
const smallPartsMax = 256
/** A long string counts as several parts, because a validator may parse it as JSON. */
const charactersPerPart = 16

/**
 * Validates a value like the validator's own `validate`, with the same verdict and output. If the value is large, the result has only the
 * first few issues. Validators of other libraries always collect all issues.
 */
export function validateWithFewIssues(validator: StandardSchemaV1, value: unknown): Result | Promise<Result> {
  return isLargeValue(value) ? validateUntilFirstIssue(validator, value) : validator['~standard'].validate(value)
}

/** Like {@link validateWithFewIssues}, for a value that is known to be large. */
export function validateUntilFirstIssue(validator: StandardSchemaV1, value: unknown): Result | Promise<Result> {
  const standard = validator['~standard']
  if (standard.vendor === 'zod' && '_zod' in validator && 'safeParse' in validator)
    return validateWithZod(validator as unknown as ZodRoot, value)
  if (standard.vendor === 'valibot' && '~run' in validator)
    return (validator as unknown as ValibotRoot)['~run']({ value }, { abortEarly: true })
  if (standard.vendor === 'arktype' && 'traverseApply' in validator)
    return validateWithArktype(validator as unknown as ArkRoot, value)
  return standard.validate(value)
}

/** Whether a value could have very many issues. It visits only the first few hundred parts. */
export function isLargeValue(value: unknown): boolean {
  return subtractParts(smallPartsMax, value) < 0
}

function subtractParts(budget: number, value: unknown): number {
  if (typeof value === 'string') return budget - 1 - Math.floor(value.length / charactersPerPart)
  let left = budget - 1
  if (typeof value !== 'object' || value === null || left < 0) return left
  if (Array.isArray(value)) {
    if (value.length > left) return -1
    for (let i = 0; i < value.length && left >= 0; i++) left = subtractParts(left, value[i])
  } else if (!ArrayBuffer.isView(value)) {
    for (const key in value) if ((left = subtractParts(left, (value as Record<string, unknown>)[key])) < 0) break
  }
  return left
}

interface ValibotRoot {
  '~run'(dataset: { value: unknown }, config: { abortEarly: boolean }): Result | Promise<Result>
}

interface ArkRoot extends StandardSchemaV1 {
  traverseApply: (data: unknown, traversal: { readonly errors: ArkErrors }) => void
}

interface ArkErrors extends Array<StandardSchemaV1.Issue> {
  add(error: StandardSchemaV1.Issue): void
}

/** Ends a traversal of arktype. */
class FirstIssueFound extends Error {}

/** Arktype has no option to stop early. But each error that reaches the traversal's list is final, so the first one can end the traversal. */
function validateWithArktype(root: ArkRoot, value: unknown): Result | Promise<Result> {
  const { traverseApply } = root
  const issues: StandardSchemaV1.Issue[] = []
  root.traverseApply = (data, traversal) => {
    // An author's predicate may use the same type for another value.
    if (data === value)
      traversal.errors.add = error => {
        issues.push(error)
        throw new FirstIssueFound()
      }
    traverseApply.call(root, data, traversal)
  }
  try {
    const result = root['~standard'].validate(value)
    // An author's morph may have caught the exception.
    return issues.length === 0 ? result : { issues }
  } catch (error) {
    if (issues.length === 0) throw error
    return { issues }
  } finally {
    root.traverseApply = traverseApply
  }
}

interface ZodIssue {
  readonly code: string
  /** False if zod must skip the refinements of all values that contain the invalid one. */
  continue?: boolean
}

type PushIssues = (this: ZodIssue[], ...issues: ZodIssue[]) => number

/** The options of one validation, which zod passes to each nested validator. */
interface ZodContext {
  readonly abortEarly: true
  readonly instarPush: PushIssues
}

/** The internal fields of a validator of zod 4 (https://zod.dev/packages/core). */
interface ZodNode {
  readonly _zod: {
    readonly def: {
      readonly type: string
      readonly shape?: object
      readonly catchall?: ZodNode
      readonly rest?: ZodNode
    }
    readonly innerType?: ZodNode
    run: (payload: { readonly issues: ZodIssue[] }, context?: Partial<ZodContext>) => unknown
  }
}

type ZodResult = { success: true; data: unknown } | { success: false; error: StandardSchemaV1.FailureResult }

interface ZodRoot extends ZodNode {
  safeParse(value: unknown, context: ZodContext): ZodResult
  safeParseAsync(value: unknown, context: ZodContext): Promise<ZodResult>
}

const zodContexts = new WeakMap<ZodNode, ZodContext>()
const limitedZodNodes = new WeakSet<ZodNode>()
const zodContainers: ReadonlySet<string> = new Set(['array', 'record', 'map', 'set'])
const zodChildFields = [
  ...['element', 'items', 'rest', 'catchall', 'keyType', 'valueType'],
  ...['options', 'left', 'right', 'innerType', 'in', 'out']
]
/** A recursive type may create new validators for each level, so the walk needs an end. */
const zodNodesMax = 20_000
const zodDepthMax = 200

/**
 * Zod's `abortEarly` does not stop in a record, or at a failed check such as `min`, and older releases of zod 4 lack it. So each validator
 * that repeats its parts also gets a list of issues that keeps only the first.
 */
function validateWithZod(root: ZodRoot, value: unknown): Result | Promise<Result> {
  const context = zodContexts.get(root) ?? limitZodIssues(root)
  zodContexts.set(root, context)
  try {
    return fromZodResult(root.safeParse(value, context))
  } catch {
    // The validator is asynchronous or has thrown. Zod's own `validate` then also starts again.
    return root.safeParseAsync(value, context).then(fromZodResult)
  }
}

function fromZodResult(result: ZodResult): Result {
  return result.success ? { value: result.data } : { issues: result.error.issues }
}

/** Limits the containers and the recursive parts of a validator. Returns the context that turns those limits on. */
function limitZodIssues(root: ZodNode): ZodContext {
  const seen = new Set<ZodNode>()
  const path: ZodNode[] = []
  function visit(node: ZodNode): void {
    if (path.includes(node) || path.length > zodDepthMax) return path.forEach(limitZodNode)
    if (seen.has(node) || seen.size > zodNodesMax) return
    seen.add(node)
    const { def, innerType } = node._zod
    if (zodContainers.has(def.type) || def.catchall || def.rest) limitZodNode(node)
    const fields = zodChildFields.flatMap(name => (def as Record<string, unknown>)[name])
    path.push(node)
    for (const child of [innerType, ...fields, ...(Object.values(def.shape ?? {}) as unknown[])])
      if ('_zod' in Object(child)) visit(child as ZodNode)
    path.pop()
  }
  visit(root)
  const hasIntersection = [...seen].some(each => each._zod.def.type === 'intersection')
  return { abortEarly: true, instarPush: hasIntersection ? pushFirstAndKeyIssues : pushFirstIssue }
}

function limitZodNode(node: ZodNode): void {
  if (limitedZodNodes.has(node)) return
  limitedZodNodes.add(node)
  const { run } = node._zod
  node._zod.run = (payload, context) => {
    if (context?.instarPush !== undefined) payload.issues.push = context.instarPush
    return run(payload, context)
  }
}

function pushFirstIssue(this: ZodIssue[], ...issues: ZodIssue[]): number {
  for (const issue of issues) {
    issue.continue = false
    if (this.at(-1)?.continue !== false) this[this.length] = issue
  }
  return this.length
}

/** An intersection accepts a key that only one of its sides refuses. So it needs all issues about keys, and they must not stop zod. */
function pushFirstAndKeyIssues(this: ZodIssue[], ...issues: ZodIssue[]): number {
  for (const issue of issues) {
    if (isOwnKeyIssue(issue)) this[this.length] = issue
    else pushFirstIssue.call(this, issue)
  }
  return this.length
}

function isOwnKeyIssue({ code, path = [] }: ZodIssue & { readonly path?: readonly unknown[] }): boolean {
  return code === 'invalid_key' ? path.length <= 1 : code === 'unrecognized_keys' && path.length === 0
}

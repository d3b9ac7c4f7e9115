import type { Readable } from 'node:stream'
import type { z } from 'zod'
import type { PeerControl } from './peer-control.js'
import type { ControlApiBody, ControlSchemaName } from '../schema/components.js'

/** One operation of the control API. The server and the OpenAPI document are both created from these routes, so they always agree. */
export interface ControlRoute {
  readonly method: 'GET' | 'POST' | 'PUT'
  readonly path: string
  readonly name: string
  readonly summary: string
  readonly params?: z.ZodObject | undefined
  readonly query?: z.ZodObject | undefined
  /** `bytes` means binary data, which the handler reads as a stream. */
  readonly body?: ControlSchemaName | 'bytes' | undefined
  readonly answer: ControlSchemaName
  /** If true, the response is sent immediately but the connection stays open, so that the caller can wait for the peer to exit. */
  readonly untilEnded?: true
  readonly handle: (control: PeerControl, input: RouteInput<unknown, unknown, unknown>) => unknown
}

interface RouteInput<Params, Query, Body> {
  readonly params: Params
  readonly query: Query
  readonly body: Body
  /** The release of the `instar` command that has sent the request. For other clients, such as curl, it is this peer's own release. */
  readonly release: string
  readonly signal: AbortSignal
}

/** A response type whose arrays may be read-only. That is safe, because the server only serializes the response. */
type ReadonlyResponse<Answer> = {
  readonly [Field in keyof Answer]: Answer[Field] extends Array<infer Each> ? readonly Each[] : Answer[Field]
}

type BodyOf<Body> = Body extends 'bytes' ? Readable : Body extends ControlSchemaName ? ControlApiBody<Body> : undefined

interface TypedRoute<
  Answer extends ControlSchemaName,
  Params extends z.ZodObject,
  Query extends z.ZodObject,
  Body extends ControlSchemaName | 'bytes' | undefined
> extends Omit<ControlRoute, 'handle'> {
  readonly params?: Params
  readonly query?: Query
  readonly body?: Body
  readonly answer: Answer
  /** Handles a request. It may return a `Buffer` with a response that is already encoded as JSON. */
  readonly handle: (
    control: PeerControl,
    input: RouteInput<z.output<Params>, z.output<Query>, BodyOf<Body>>
  ) => Buffer | ReadonlyResponse<ControlApiBody<Answer>> | Promise<ReadonlyResponse<ControlApiBody<Answer>>>
}

/** Defines a route. The compiler checks that the handler fits the schemas. The handler gets only valid input. */
export function defineControlRoute<
  Answer extends ControlSchemaName,
  Params extends z.ZodObject,
  Query extends z.ZodObject,
  Body extends ControlSchemaName | 'bytes' | undefined = undefined
>(route: TypedRoute<Answer, Params, Query, Body>): ControlRoute {
  return route as unknown as ControlRoute
}

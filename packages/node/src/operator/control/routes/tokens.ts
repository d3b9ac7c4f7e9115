import { defineRoute, type Route } from '../route.js'

/** The routes for the bearer tokens of the peer's HTTP listener. */
export const tokenRoutes: readonly Route[] = [
  defineRoute({
    method: 'GET',
    path: '/v1/tokens',
    name: 'tokens',
    summary: 'The tokens for HTTP callers, without their secrets.',
    answer: 'TokenList',
    handle: control => ({ tokens: control.tokens.list() })
  }),
  defineRoute({
    method: 'POST',
    path: '/v1/tokens',
    name: 'createToken',
    summary: 'Create a token for HTTP callers. Only this answer contains its secret.',
    body: 'TokenRequest',
    answer: 'NewToken',
    handle: (control, { body }) => control.tokens.create(body)
  }),
  defineRoute({
    method: 'POST',
    path: '/v1/revoke-token',
    name: 'revokeToken',
    summary: 'Revoke a token, and close the open requests that use it.',
    body: 'TokenName',
    answer: 'Done',
    handle: async (control, { body }) => {
      await control.tokens.revoke(body.name)
      return { done: true } as const
    }
  })
]

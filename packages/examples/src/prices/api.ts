import { defineContract, get, json } from '@instar/simulator-runtime'

export const dollars = defineContract('Prices', { price: get('/price', json<number>()) })
export const cents = defineContract('Prices', { price: get('/price', json<number>()) })

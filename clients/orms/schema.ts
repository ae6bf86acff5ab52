// The table for Kysely and Prisma 8.

import { defineContract, postgres15, postgresDriver } from "@prisma/orm-postgres/contract-builder";

export interface Database {
  orders: { number: number };
}

export const contract = defineContract({ requiredCapabilities: [...postgres15, ...postgresDriver] }, ({ field, model, type }) => ({
  models: { Order: model("Order", { fields: { number: field.column(type.Int()).id() } }).sql({ table: "orders" }) },
}));

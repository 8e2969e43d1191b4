// Serves /price with the answer of $PAYMENTS_URL, or with a fallback.

import { Client, guardFetch, guardRoute, rejectionOf } from "breakerd";
import express from "express";

const { PAYMENTS_URL, HOST = "127.0.0.1", PORT = "8080" } = process.env;
const client = new Client();
// The request shares the permit of the route around it, so each call counts once.
const fetchPayments = guardFetch(client, { name: () => "payments", rejectAsNetworkError: true });
const fallback = (request, response, cause) => response.type("text").send(`fallback: ${cause.message}\n`);

const app = express();
app.get("/price", guardRoute(client.service("payments"), { fallback }), async (request, response) => {
  try {
    const answer = await fetchPayments(PAYMENTS_URL, { signal: AbortSignal.timeout(2000) });
    // With its status, a guard can tell an outage from a denial.
    if (!answer.ok) throw Object.assign(new Error(`HTTP ${answer.status}`), { status: answer.status });
    response.type("text").send(`price: ${await answer.text()}`);
  } catch (error) {
    fallback(request, response, rejectionOf(error) ?? error);
  }
});
app.listen(PORT, HOST);

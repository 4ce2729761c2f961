SET statement_timeout = 0;
SET lock_timeout = 0;
SET idle_in_transaction_session_timeout = 0;
SET client_encoding = 'SQL_ASCII';
SET standard_conforming_strings = on;
SELECT pg_catalog.set_config('search_path', '', false);
SET check_function_bodies = false;
SET xmloption = content;
SET client_min_messages = warning;
SET row_security = off;
SET default_tablespace = '';
SET default_table_access_method = heap;
CREATE TABLE public.grapevine_stores (
    store text NOT NULL,
    version text NOT NULL
);
CREATE TABLE public.grapevine_values (
    store text NOT NULL,
    key bytea NOT NULL,
    value bytea NOT NULL
);
INSERT INTO public.grapevine_stores (store, version) VALUES ('shop/node-1', '22IQYB5YQCGDFQQOXJHPPTK2AS');
INSERT INTO public.grapevine_stores (store, version) VALUES ('shop/node-10', 'LOF2EJWELE5E2QJL7BDL3UCZ4C');
INSERT INTO public.grapevine_values (store, key, value) VALUES ('shop/node-1', '\x6f776e2f00ff', '\x00ff0d0a275c');
INSERT INTO public.grapevine_values (store, key, value) VALUES ('shop/node-1', '\x676f737369702e696e6361726e6174696f6e', '\x31373939313435393530393034333637333238');
INSERT INTO public.grapevine_values (store, key, value) VALUES ('shop/node-1', '\x676f737369702e696e666f732e31', '\x677261706576696e6520696e666f73203120313739393134353935303932373732303232390aba011909c4759e010000000028a79e84c1dcb6f6fb1840e0efc9d4042a3a0a086170703a6b657074122e0a160a036f6c641de9ad21e4220a088eebdeb6dcb6f6fb1820018801028001e0f1f2b5dcb6f6fb18a801d8c59a0a');
INSERT INTO public.grapevine_values (store, key, value) VALUES ('shop/node-1', '\x676f737369702e696e666f73', '\x7b2276657273696f6e223a312c226e6f6465223a312c22636c7573746572223a2266726f7a656e222c226669727374223a312c226e657874223a31307d');
INSERT INTO public.grapevine_values (store, key, value) VALUES ('shop/node-1', '\x676f737369702e696e666f732e636f7079', '\x7b2276657273696f6e223a312c226e6f6465223a312c22636c7573746572223a2266726f7a656e222c226669727374223a312c226e657874223a31307d');
INSERT INTO public.grapevine_values (store, key, value) VALUES ('shop/node-1', '\x676f737369702e696e666f732e32', '\x677261706576696e6520696e666f73203120313739393134353935303933363431373231340aba0119095d2a23020000000028c08797c5dcb6f6fb184086b2aedf0e2a3c0a0b6170703a64656c65746564122d0a160a036f6c641d6e9519b1220a08aba8fec4dcb6f6fb1820018801038001e0f1f2b5dcb6f6fb18a801ad9917');
INSERT INTO public.grapevine_values (store, key, value) VALUES ('shop/node-1', '\x676f737369702e696e666f732e33', '\x677261706576696e6520696e666f73203120313739393134353935303933363835353737380aba01190981db29020000000028e4e9b1c5dcb6f6fb184084aff5bb072a3c0a086170703a6b65707412300a160a036e65771d493d9fb0220a08bfa5a3c5dcb6f6fb182001880104b001018001e0f1f2b5dcb6f6fb18a80188a10e');
INSERT INTO public.grapevine_values (store, key, value) VALUES ('shop/node-1', '\x676f737369702e696e666f732e34', '\x677261706576696e6520696e666f73203120313739393134353935303933373139373537380aba011909a9122f0200000000288cd8c6c5dcb6f6fb18408884f3b2022a3d0a0b6170703a64656c65746564122e0a111da1606d9e220a088bffbbc5dcb6f6fb182001880105a00101b001018001e0f1f2b5dcb6f6fb18a80196bf0a');
INSERT INTO public.grapevine_values (store, key, value) VALUES ('shop/node-1', '\x676f737369702e696e666f732e35', '\x677261706576696e6520696e666f73203120313739393134353935303933373532383736320aba0119094f2034020000000028bcf3dac5dcb6f6fb1840c1ebb4ca02');
INSERT INTO public.grapevine_values (store, key, value) VALUES ('shop/node-10', '\x676f737369702e696e666f73', '\x62656c6f6e677320746f20616e6f746865722073746f7265');
ALTER TABLE ONLY public.grapevine_stores
    ADD CONSTRAINT grapevine_stores_pkey PRIMARY KEY (store);
ALTER TABLE ONLY public.grapevine_values
    ADD CONSTRAINT grapevine_values_pkey PRIMARY KEY (store, key);

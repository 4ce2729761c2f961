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
INSERT INTO public.grapevine_stores (store, version) VALUES ('shop/node-1', 'UBV2H45WYNAI62HRQ5PWFZLVZL');
INSERT INTO public.grapevine_stores (store, version) VALUES ('shop/node-10', 'FICIZX6UVQZAKC2RSPQRRIMKKV');
INSERT INTO public.grapevine_values (store, key, value) VALUES ('shop/node-1', '\x6f776e2f00ff', '\x00ff0d0a275c');
INSERT INTO public.grapevine_values (store, key, value) VALUES ('shop/node-1', '\x676f737369702e696e6361726e6174696f6e', '\x31373939313435393632393235393437393830');
INSERT INTO public.grapevine_values (store, key, value) VALUES ('shop/node-1', '\x676f737369702e696e666f732e31', '\x677261706576696e6520696e666f73203120313739393134353936323933353838333037320aba011909fe6b9e000000000028c2aafc9e89b7f6fb1840dbc7a5ea042a3a0a086170703a6b657074122e0a160a036f6c641de9ad21e4220a08acc5e89a89b7f6fb1820018801028001ccf89d9a89b7f6fb18a801a1829304');
INSERT INTO public.grapevine_values (store, key, value) VALUES ('shop/node-1', '\x676f737369702e696e666f73', '\x7b2276657273696f6e223a312c226e6f6465223a312c22636c7573746572223a2266726f7a656e222c226669727374223a312c226e657874223a31307d');
INSERT INTO public.grapevine_values (store, key, value) VALUES ('shop/node-1', '\x676f737369702e696e666f732e636f7079', '\x7b2276657273696f6e223a312c226e6f6465223a312c22636c7573746572223a2266726f7a656e222c226669727374223a312c226e657874223a31307d');
INSERT INTO public.grapevine_values (store, key, value) VALUES ('shop/node-1', '\x676f737369702e696e666f732e32', '\x677261706576696e6520696e666f73203120313739393134353936323933393534353233360aba011909494dd600000000002896eddba089b7f6fb1840e58fcbe3092a3c0a0b6170703a64656c65746564122d0a160a036f6c641d6e9519b1220a0886ce89a089b7f6fb1820018801038001ccf89d9a89b7f6fb18a8019cce51');
INSERT INTO public.grapevine_values (store, key, value) VALUES ('shop/node-1', '\x676f737369702e696e666f732e33', '\x677261706576696e6520696e666f73203120313739393134353936323934303136343337300aba011809c6bfdf00000000002894d281a189b7f6fb1840a9bee1012a3c0a086170703a6b65707412300a160a036e65771d493d9fb0220a08d8e7f3a089b7f6fb182001880104b001018001ccf89d9a89b7f6fb18a801e4b90d');
INSERT INTO public.grapevine_values (store, key, value) VALUES ('shop/node-1', '\x676f737369702e696e666f732e34', '\x677261706576696e6520696e666f73203120313739393134353936323934303633323538390aba011809c1e4e60000000000288f9c9ea189b7f6fb1840b4b7f4682a3d0a0b6170703a64656c65746564122e0a111da1606d9e220a0894d491a189b7f6fb182001880105a00101b001018001ccf89d9a89b7f6fb18a801fe970c');
INSERT INTO public.grapevine_values (store, key, value) VALUES ('shop/node-1', '\x676f737369702e696e666f732e35', '\x677261706576696e6520696e666f73203120313739393134353936323934313232373734370aba01180997f9ef000000000028e5c5c2a189b7f6fb1840f1bdd138');
INSERT INTO public.grapevine_values (store, key, value) VALUES ('shop/node-10', '\x676f737369702e696e666f73', '\x62656c6f6e677320746f20616e6f746865722073746f7265');
ALTER TABLE ONLY public.grapevine_stores
    ADD CONSTRAINT grapevine_stores_pkey PRIMARY KEY (store);
ALTER TABLE ONLY public.grapevine_values
    ADD CONSTRAINT grapevine_values_pkey PRIMARY KEY (store, key);
